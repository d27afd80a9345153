export {
  SubscriptionServer,
  reportSubscriptionFailure,
  type SubscriptionServerOptions,
  type SubscriptionSocketData,
} from './subscription-server.ts'
export { ServerSentEventSchema, ServerMessageSchema } from './schemas/server-messages.ts'
export { clientOpSchemas, parseClientOp } from './schemas/client-ops.ts'
export { createWebSocketSettings } from './socket/socket-settings.ts'
export { encodeErrorStream } from './messages.ts'
