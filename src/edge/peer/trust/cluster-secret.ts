// The secret that all brokers of a cluster share, from its file. To change it without stopping the cluster, the file may hold two, a line
// each: a broker proves with the first and takes both. So the new one is added as second line everywhere, then the lines change places,
// then the old one goes.

import { isWorldAccessible, readSecretFile } from '../../host/index.ts'

const CHARS_MIN = 16
const LINES_MAX = 2
const WRAPPED_BASE64 = /^(?:(?:[A-Za-z\d+/]{64}|[A-Za-z\d+/]{76})\r?\n)+[A-Za-z\d+/=]{1,76}$/
/** What `openssl rand -hex 16` gives, or more. */
const DRAWN_CHARS_MIN = 32
const DRAWN_DISTINCT_MIN = 10

export class ClusterSecrets {
  readonly #path: string
  readonly #isExposed: boolean
  #secrets: readonly string[]

  /**
   * Throws with a message for the operator. `isExposed`: proofs of the secret go over a network without TLS, where whoever places himself
   * between two brokers can try guesses of it at home. So it has to be one that nobody thought up.
   */
  constructor(path: string, isExposed: boolean) {
    this.#path = path
    this.#isExposed = isExposed
    this.#secrets = read(path, isExposed)
  }

  get isWorldAccessible(): boolean {
    return isWorldAccessible(this.#path)
  }

  /** The one to prove with first. */
  get now(): readonly string[] {
    return this.#secrets
  }

  /** Reads the file again. Whether it holds something else; throws as the constructor, and then nothing changes. */
  renew(): boolean {
    const secrets = read(this.#path, this.#isExposed)
    const isSame = secrets.join('\n') === this.#secrets.join('\n')
    // A mistake during a rotation must not turn the old and the new secret into a third one.
    if (!isSame && secrets[0].includes('\n') && !isWrapped(secrets[0])) {
      throw new Error(`${this.#path} must have one or ${LINES_MAX} lines of at least ${CHARS_MIN} characters each`)
    }
    this.#secrets = secrets
    return !isSame
  }
}

function read(path: string, isExposed: boolean): readonly string[] {
  const file = readSecretFile(path, { allowsWorldAccess: true })
  if (file.kind === 'unusable') throw new Error(file.why)
  const secrets = parseSecrets(file.text)
  if (secrets[0].length < CHARS_MIN) {
    throw new Error(
      `${path} contains a secret of ${secrets[0].length} characters, but at least ${CHARS_MIN} are required`,
    )
  }
  // The last line of a wrapped secret may be too short to count as a secret of its own.
  const usable = isExposed && isWrapped(file.text) ? secrets.filter(isDrawn) : secrets
  if (isExposed && (usable.length === 0 || !usable.every(isDrawn))) {
    throw new Error(`without --tls-cert the secret must be random. Generate one: openssl rand -hex 32 > ${path}`)
  }
  return usable
}

/**
 * One or two lines of full length are a secret each. Any other text is one secret, line breaks included. Two lines of
 * wrapped base64 have been read both ways by earlier releases, so both readings are accepted.
 */
function parseSecrets(text: string): string[] {
  const lines = text.split(/\s*\n\s*/)
  if (lines.length > LINES_MAX || lines.some(({ length }) => length < CHARS_MIN)) return [text]
  return isWrapped(text) ? [...lines, text] : lines
}

/** Whether the text is base64 that `openssl` or `base64` has wrapped over several lines. */
function isWrapped(text: string): boolean {
  return WRAPPED_BASE64.test(text) && /[^\da-f\s]/i.test(text)
}

function isDrawn(secret: string): boolean {
  return secret.length >= DRAWN_CHARS_MIN && new Set(secret).size >= DRAWN_DISTINCT_MIN
}
