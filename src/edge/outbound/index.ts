export { PushAllowlist } from './allowlist.ts'
export { createHostPushSender } from './sender.ts'
export { generateSigningSecret } from './signature.ts'
export { isReservedPushHeader } from './request-encoder.ts'
