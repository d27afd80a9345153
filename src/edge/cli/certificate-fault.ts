// Turns OpenSSL certificate verification errors into messages that explain the problem and how to fix it.

import { connect, type PeerCertificate } from 'node:tls'

const LOOK_ANYWAY =
  'To skip verification (insecure: an impostor could receive your API key), run NODE_TLS_REJECT_UNAUTHORIZED=0 ' +
  'naru …'
const TRUST = 'pass the CA certificate, or the certificate itself, with --ca file.pem'
const LOOK_MS = 5_000

const unknown = (): string => `is signed by an unknown CA: ${TRUST}`

/** Maps each error code to a function that describes the certificate problem and its remedy. */
const FAULTS: Readonly<Record<string, (certificate: Partial<PeerCertificate>) => string>> = {
  CERT_HAS_EXPIRED: ({ valid_to }) =>
    `expired${on(valid_to)}: replace the file in the broker's --tls-cert, which the broker reloads within a minute`,
  CERT_NOT_YET_VALID: ({ valid_from }) =>
    `becomes valid only${on(valid_from) || ' in the future'}: check the clocks of both hosts`,
  ERR_TLS_CERT_ALTNAME_INVALID: ({ subjectaltname }) =>
    `is valid only for other host names${subjectaltname === undefined ? '' : ` (${subjectaltname})`}: use one ` +
    'of them in --server',
  DEPTH_ZERO_SELF_SIGNED_CERT: () => `is self-signed: ${TRUST}`,
  SELF_SIGNED_CERT_IN_CHAIN: unknown,
  UNABLE_TO_VERIFY_LEAF_SIGNATURE: unknown,
  UNABLE_TO_GET_ISSUER_CERT: unknown,
  UNABLE_TO_GET_ISSUER_CERT_LOCALLY: unknown,
}

/**
 * Explains why a request to `base` failed certificate verification. Returns null if `error` is not a certificate error.
 */
export async function certificateFault(base: string, error: unknown): Promise<string | null> {
  const code = error instanceof Error && 'code' in error ? String(error.code) : ''
  if (!Object.hasOwn(FAULTS, code)) return null
  const fault = FAULTS[code](await certificateAt(new URL(base)))
  return `the TLS certificate of ${base} ${fault}\n${LOOK_ANYWAY}`
}

/**
 * Reads the server's certificate from an unverified TLS handshake, without sending a request. Returns an empty object
 * on failure.
 */
function certificateAt({ hostname, port }: URL): Promise<Partial<PeerCertificate>> {
  return new Promise((resolve) => {
    const host = hostname.replaceAll(/^\[|\]$/g, '')
    const socket = connect({ host, port: Number(port || 443), rejectUnauthorized: false }, () => {
      resolve(socket.getPeerCertificate())
      socket.destroy()
    })
    socket.setTimeout(LOOK_MS, () => socket.destroy())
    socket.on('error', () => socket.destroy())
    socket.on('close', () => resolve({}))
  })
}

function on(time: string | undefined): string {
  const date = new Date(time ?? '')
  if (Number.isNaN(date.getTime())) return ''
  return ` on ${date.toLocaleDateString('en-GB', { day: 'numeric', month: 'long', year: 'numeric', timeZone: 'UTC' })}`
}
