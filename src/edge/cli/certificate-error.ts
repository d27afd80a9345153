// Turns OpenSSL certificate verification errors into messages that explain the problem and how to fix it.

import { connect, type PeerCertificate } from 'node:tls'

const SKIP_VERIFICATION_HINT =
  'To skip verification (insecure: an impostor could receive your API key), run NODE_TLS_REJECT_UNAUTHORIZED=0 ' +
  'naru …'
const TRUST_CA_HINT = 'pass the CA certificate, or the certificate itself, with --ca file.pem'
const HANDSHAKE_TIMEOUT_MS = 5_000

const describeUnknownCa = (): string => `is signed by an unknown CA: ${TRUST_CA_HINT}`

/** Maps each error code to a function that describes the certificate problem and its remedy. */
const CERTIFICATE_ERRORS: Readonly<Record<string, (certificate: Partial<PeerCertificate>) => string>> = {
  CERT_HAS_EXPIRED: ({ valid_to }) =>
    `expired${formatDateSuffix(valid_to)}: replace the file in the broker's --tls-cert, and the broker will ` +
    'load the new certificate within a minute',
  CERT_NOT_YET_VALID: ({ valid_from }) =>
    `becomes valid only${formatDateSuffix(valid_from) || ' in the future'}: check the clocks of both hosts`,
  ERR_TLS_CERT_ALTNAME_INVALID: ({ subjectaltname }) =>
    `is valid only for other host names${subjectaltname === undefined ? '' : ` (${subjectaltname})`}: use one ` +
    'of them in --server',
  DEPTH_ZERO_SELF_SIGNED_CERT: () => `is self-signed: ${TRUST_CA_HINT}`,
  SELF_SIGNED_CERT_IN_CHAIN: describeUnknownCa,
  UNABLE_TO_VERIFY_LEAF_SIGNATURE: describeUnknownCa,
  UNABLE_TO_GET_ISSUER_CERT: describeUnknownCa,
  UNABLE_TO_GET_ISSUER_CERT_LOCALLY: describeUnknownCa,
}

/**
 * Explains why a request to `base` failed certificate verification. Returns null if `error` is not a certificate error.
 */
export async function describeCertificateError(base: string, error: unknown): Promise<string | null> {
  const code = error instanceof Error && 'code' in error ? String(error.code) : ''
  if (!Object.hasOwn(CERTIFICATE_ERRORS, code)) return null
  const validationError = CERTIFICATE_ERRORS[code](await fetchCertificate(new URL(base)))
  return `the TLS certificate of ${base} ${validationError}\n${SKIP_VERIFICATION_HINT}`
}

/**
 * Reads the server's certificate from an unverified TLS handshake, without sending a request. Returns an empty object
 * on failure.
 */
function fetchCertificate({ hostname, port }: URL): Promise<Partial<PeerCertificate>> {
  return new Promise((resolve) => {
    const host = hostname.replaceAll(/^\[|\]$/g, '')
    const socket = connect({ host, port: Number(port || 443), rejectUnauthorized: false }, () => {
      resolve(socket.getPeerCertificate())
      socket.destroy()
    })
    socket.setTimeout(HANDSHAKE_TIMEOUT_MS, () => socket.destroy())
    socket.on('error', () => socket.destroy())
    socket.on('close', () => resolve({}))
  })
}

function formatDateSuffix(time: string | undefined): string {
  const date = new Date(time ?? '')
  if (Number.isNaN(date.getTime())) return ''
  return ` on ${date.toLocaleDateString('en-GB', { day: 'numeric', month: 'long', year: 'numeric', timeZone: 'UTC' })}`
}
