// Turns TLS errors into messages that explain the problem and how to fix it.

import { connect, type PeerCertificate } from 'node:tls'
import { CLIENT_CERTIFICATE_REJECTED, classifyTlsError, type TlsFailure } from '../host/index.ts'
import { CommandError, EXIT_CODES } from './output.ts'
import { activeTlsOptions } from './tls-options.ts'

const SKIP_VERIFICATION_HINT =
  'To skip verification (insecure: an impostor could receive your API key), run NODE_TLS_REJECT_UNAUTHORIZED=0 ' +
  'naru …'
const TRUST_CA_HINT = 'pass the CA certificate, or the server certificate, with --ca file.pem'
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

/** Explains why a request to `base` failed in the TLS handshake. Returns null if `error` is not a TLS error. */
export async function explainTlsError(base: string, error: unknown): Promise<CommandError | null> {
  const code = error instanceof Error && 'code' in error ? String(error.code) : ''
  if (Object.hasOwn(CERTIFICATE_ERRORS, code)) {
    const validationError = CERTIFICATE_ERRORS[code](await fetchCertificate(new URL(base)))
    return new CommandError(`the TLS certificate of ${base} ${validationError}. ${SKIP_VERIFICATION_HINT}`)
  }
  // `fetch` reports every TLS alert as EPROTO, and a rejected client certificate as ECONNRESET. A second handshake
  // finds the cause.
  const mayBeRejected = code === 'ECONNRESET' && /^https:/i.test(base) && activeTlsOptions().cert !== undefined
  const failure =
    (code === 'EPROTO' || mayBeRejected ? await probeHandshake(new URL(base)) : null) ?? classifyTlsError(error)
  if (failure === null) return null
  const hint = failure.kind === 'client-certificate' ? '. Set --client-cert and --client-key.' : ''
  return new CommandError(`cannot connect to a broker at ${base}: ${failure.cause}${hint}`, EXIT_CODES.tryAgain)
}

/**
 * Repeats the TLS handshake without sending a request, and resolves to its failure or null. In TLS 1.3, the server
 * checks a client certificate after the client has completed the handshake. It then sends an alert or just closes the
 * connection.
 */
function probeHandshake({ hostname, port }: URL): Promise<TlsFailure | null> {
  return new Promise((resolve) => {
    const host = hostname.replaceAll(/^\[|\]$/g, '')
    let isSecure = false
    const socket = connect({ ...activeTlsOptions(), host, port: Number(port || 443) }, () => (isSecure = true))
    const end = (failure: TlsFailure | null): void => {
      resolve(failure)
      socket.destroy()
    }
    const onClosed = (error: unknown): void =>
      end(classifyTlsError(error) ?? (isSecure ? CLIENT_CERTIFICATE_REJECTED : null))
    socket.setTimeout(HANDSHAKE_TIMEOUT_MS, () => end(null))
    socket.on('error', onClosed).on('close', onClosed).resume()
  })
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
