// Explains failed TLS handshakes. The error codes are those of X.509 verification and of BoringSSL.

const UNKNOWN_CA = 'the server certificate is signed by an unknown CA'

export const CLIENT_CERTIFICATE_REJECTED = {
  kind: 'client-certificate',
  cause:
    'the server rejected the client certificate. The certificate must be signed by a CA in ' +
    "the server's --tls-client-ca, must allow clientAuth usage and must not have expired",
} as const

/**
 * Maps patterns to the causes of handshake failures. The patterns are tested against the error's code or message, and
 * the first match applies.
 */
const TLS_FAILURES = [
  [/SELF_SIGNED_CERT|UNABLE_TO_VERIFY_LEAF_SIGNATURE|UNABLE_TO_GET_ISSUER_CERT/, 'unknown-ca', UNKNOWN_CA],
  [/CERT_HAS_EXPIRED/, 'other', 'the server certificate has expired'],
  [/CERT_NOT_YET_VALID/, 'other', 'the server certificate is not valid yet: check the clocks of both hosts'],
  [/ALTNAME_INVALID|HOSTNAME_MISMATCH/, 'other', 'the server certificate is not valid for this host name or address'],
  [/INVALID_PURPOSE/, 'other', 'the extended key usage of the server certificate does not include serverAuth'],
  [/ALERT_CERTIFICATE_REQUIRED/, 'client-certificate', 'the server requires a client certificate'],
  [/ALERT_(?:UNKNOWN_CA|\w*CERTIFICATE|DECRYPT_ERROR)/, 'client-certificate', CLIENT_CERTIFICATE_REJECTED.cause],
  [/WRONG_VERSION_NUMBER/, 'other', 'the server does not use TLS on this port'],
] as const

export interface TlsFailure {
  readonly kind: (typeof TLS_FAILURES)[number][1]
  readonly cause: string
}

/** Returns the cause of a failed TLS handshake, or null if `error` is not a TLS error. */
export function classifyTlsError(error: unknown): TlsFailure | null {
  if (!(error instanceof Error)) return null
  const code = 'code' in error ? String(error.code) : ''
  const known = TLS_FAILURES.find(([pattern]) => pattern.test(`${code} ${error.message}`))
  if (known !== undefined) return { kind: known[1], cause: known[2] }
  const isTls = /CERT|^ERR_(?:SSL|TLS)_|^EPROTO$/.test(code) || /TLS handshake|certificate/.test(error.message)
  return isTls ? { kind: 'other', cause: error.message } : null
}
