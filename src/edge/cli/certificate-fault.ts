// Why a broker that answers is not talked to: its certificate, in words, and what to do about it. The reasons are those of OpenSSL.

import { connect, type PeerCertificate } from 'node:tls'

const LOOK_ANYWAY =
  'To look all the same (whoever answers then gets your key, if you use one): NODE_TLS_REJECT_UNAUTHORIZED=0 naru …'
const TRUST = 'name its authority, or the certificate itself, with --ca file.pem'
const LOOK_MS = 5_000

const unknown = (): string => `is of an authority that this machine does not know: ${TRUST}`

/** By the code of the error: what is wrong with the certificate, and what to do. */
const FAULTS: Readonly<Record<string, (certificate: Partial<PeerCertificate>) => string>> = {
  CERT_HAS_EXPIRED: ({ valid_to }) =>
    `ended${on(valid_to)}: renew it where the broker's --tls-cert points, and it is taken up within a minute`,
  CERT_NOT_YET_VALID: ({ valid_from }) => `begins only${on(valid_from)}: compare the clocks of both machines`,
  ERR_TLS_CERT_ALTNAME_INVALID: ({ subjectaltname }) =>
    `is for other names${subjectaltname === undefined ? '' : ` (${subjectaltname})`}: give one of them with --server`,
  DEPTH_ZERO_SELF_SIGNED_CERT: () => `is signed by itself alone: ${TRUST}`,
  SELF_SIGNED_CERT_IN_CHAIN: unknown,
  UNABLE_TO_VERIFY_LEAF_SIGNATURE: unknown,
  UNABLE_TO_GET_ISSUER_CERT: unknown,
  UNABLE_TO_GET_ISSUER_CERT_LOCALLY: unknown,
}

/** Null where `error`, with which a request to `base` failed, is not about the certificate. */
export async function certificateFault(base: string, error: unknown): Promise<string | null> {
  const code = error instanceof Error && 'code' in error ? String(error.code) : ''
  if (!Object.hasOwn(FAULTS, code)) return null
  const fault = FAULTS[code](await certificateAt(new URL(base)))
  return `a broker answers at ${base}, but its certificate ${fault}\n${LOOK_ANYWAY}`
}

/** As it is shown to anybody. Nothing is sent. Empty where it cannot be had. */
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
