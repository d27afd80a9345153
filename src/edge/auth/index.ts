export { type AdminKeyReadResult, readAdminKey } from './admin-key.ts'
export { type AuditDetails, type AuditEntry, AuditLog } from './audit.ts'
export { AuthenticatedCaller, type RecordFilter } from './caller.ts'
export { type AuthenticatorDeps, RequestAuthenticator } from './authenticator.ts'
export { ForwardingSigner } from './forwarding-signer.ts'
export { deriveKeyId, deriveSigningHash, type ParsedApiKey, parseApiKey, generateApiKey } from './key-text.ts'
export { PrincipalQuota, QuotaRegistry } from './quotas.ts'
export { AuthFailureThrottle } from './auth-failure-throttle.ts'
export { JwtVerifier } from './jwt-verifier.ts'
export { hasForwardingHeader, TrustedProxies } from './trusted-proxies.ts'
export {
  describeMissingFilter,
  findBearerTicket,
  hashSubject,
  isScopedTicket,
  isTicket,
  passesTicketRule,
} from './ticket.ts'
export { describePresentedKey } from './presented-key.ts'
