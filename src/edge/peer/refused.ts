// Why a socket between brokers is closed, as the other side is told: a close code and a reason of at most 123 bytes that names
// the mend.

export interface Refused {
  readonly code: number
  readonly reason: string
  /** The side that refused had proved to know the cluster's secret. Without that anybody could have sent the code. */
  readonly isProven?: boolean
  /** This broker closed the socket because the other side belongs to another cluster. Never sent. */
  readonly isOtherCluster?: boolean
}

export const CloseCode = {
  restart: 1012,
  busy: 1013,
  malformed: 4400,
  secret: 4401,
  late: 4408,
  identity: 4409,
  /** It asked itself. */
  self: 4411,
  /** Another connection took the place of this one. */
  replaced: 4410,
  /** The node id belongs to another data folder, whose broker is not connected. */
  absent: 4412,
  /** The other side has an empty data folder and no cluster yet. */
  empty: 4404,
  version: 4426,
  /** Others can reach what is sent, and it is neither sealed nor over TLS. */
  insecure: 4495,
} as const

const REASON_OF_CODE: ReadonlyMap<number, string> = new Map(
  Object.entries(CloseCode).map(([name, code]) => [code, name]),
)

/** Why, as metrics and event lines name it: one of a closed set. */
export function reasonNameOf({ code }: Refused): string {
  return REASON_OF_CODE.get(code) ?? 'broken'
}

/** The operator has to change something before trying again can help. */
export function needsMend({ code }: Refused): boolean {
  return (
    code === CloseCode.secret ||
    code === CloseCode.identity ||
    code === CloseCode.version ||
    code === CloseCode.insecure
  )
}

/** The broker can join under its node id after an operator has run `naru cluster replace`. */
export function needsReplacement({ code }: Refused): boolean {
  return code === CloseCode.absent
}

/**
 * A broker may end its start because of this. Only a broker of the same cluster can cause it: what a stranger at the address says
 * must not stop a healthy member.
 */
export function isFinal(refused: Refused): boolean {
  return refused.isProven === true && needsMend(refused)
}

/** A broker of the same cluster cannot tell yet, and will in some seconds. */
export function isUndecided({ code, isProven }: Refused): boolean {
  return isProven === true && code === CloseCode.busy
}

/** The reasons here are ASCII; a close frame has room for so many bytes. */
const REASON_CHARS_MAX = 123

export function reasonText(reason: string): string {
  return reason.slice(0, REASON_CHARS_MAX)
}

/**
 * Text that another process chose, fit for a terminal or a log: control characters (C0, DEL, C1), line separators and marks that turn
 * the direction of text are shown as their code points.
 */
export function printable(text: string): string {
  return text.replace(
    /[\p{Cc}\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]/gu,
    (char) => `\\u${char.charCodeAt(0).toString(16).padStart(4, '0')}`,
  )
}
