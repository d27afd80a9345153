export { Push, type PushOptions, type SocketData } from './push.ts'
export { EventShape, ServerMessageShape } from './schemas/push-messages.ts'
export { clientOpShapes, readOp } from './schemas/push-ops.ts'
export { socketSettings } from './socket/socket-settings.ts'
