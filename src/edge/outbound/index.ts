export { PushAllowlist } from './allowlist.ts'
export { createNetworkPushSender } from './sender.ts'
export { generateSigningSecret } from './signature.ts'
export { isReservedPushHeader } from './request-encoder.ts'
