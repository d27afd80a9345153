export { PushServer, type PushServerOptions, type PushSocketData } from './push.ts'
export { ServerSentEventSchema, ServerMessageSchema } from './schemas/push-messages.ts'
export { clientOpSchemas, parseClientOp } from './schemas/push-ops.ts'
export { createWebSocketSettings } from './socket/socket-settings.ts'
