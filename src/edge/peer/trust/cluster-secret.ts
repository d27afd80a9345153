// Loads the secret that all brokers of a cluster share. To allow rotation without downtime, the file may contain two
// secrets, one per line. A broker authenticates with the first and accepts both. To rotate, add the new secret as the
// second line on every broker, then swap the lines, then remove the old secret.

import { formatStoreCommand, isWorldAccessible, readSecretFile } from '../../host/index.ts'

const SECRET_CHARS_MIN = 16
const LINES_MAX = 2
const WRAPPED_BASE64 = /^(?:(?:[A-Za-z\d+/]{64}|[A-Za-z\d+/]{76})\r?\n)+[A-Za-z\d+/=]{1,76}$/
/**
 * A cluster secret must have at least this many characters to count as randomly generated. This is the length of the
 * output of `openssl rand -hex 16`.
 */
const RANDOM_SECRET_CHARS_MIN = 32
const RANDOM_SECRET_DISTINCT_CHARS_MIN = 10

export class ClusterSecrets {
  readonly #path: string
  readonly #isExposed: boolean
  #secrets: readonly string[]

  /**
   * Reads the secret file, and throws an error for the operator if it is unusable. `isExposed` means that handshakes
   * cross a network without TLS. A man in the middle could then guess the secret offline, so it must be random.
   */
  constructor(path: string, isExposed: boolean) {
    this.#path = path
    this.#isExposed = isExposed
    this.#secrets = readSecrets(path, isExposed)
  }

  get isWorldAccessible(): boolean {
    return isWorldAccessible(this.#path)
  }

  /** The accepted secrets. This broker authenticates with the first. */
  get current(): readonly string[] {
    return this.#secrets
  }

  /**
   * Reloads the file and returns true if the secrets changed. If the file is unusable, throws and keeps the previous
   * secrets.
   */
  reload(): boolean {
    const secrets = readSecrets(this.#path, this.#isExposed)
    const isSame = secrets.join('\n') === this.#secrets.join('\n')
    // Reject a reload in which several lines would be parsed as one new secret. During a rotation, that usually means
    // that the old and new secrets were entered incorrectly.
    if (!isSame && secrets[0].includes('\n') && !isWrapped(secrets[0])) {
      throw new Error(
        `${this.#path} must contain one secret per line: at most ${LINES_MAX} secrets, each of at least ` +
          `${SECRET_CHARS_MIN} characters`,
      )
    }
    this.#secrets = secrets
    return !isSame
  }
}

function readSecrets(path: string, isExposed: boolean): readonly string[] {
  // Brokers of every version must derive the same secret from a file.
  const file = readSecretFile(path, { allowsWorldAccess: true, allowsUtf16: false })
  if (file.kind === 'unusable') throw new Error(file.why)
  const secrets = parseSecrets(file.text)
  if (secrets[0].length < SECRET_CHARS_MIN) {
    throw new Error(
      `${path} contains a secret of ${secrets[0].length} characters, but at least ${SECRET_CHARS_MIN} are required`,
    )
  }
  // If one base64 secret is wrapped over two lines, its last line may be too short to be secure. Do not accept that
  // line as a separate secret.
  const usable = isExposed && isWrapped(file.text) ? secrets.filter(looksRandom) : secrets
  if (isExposed && (usable.length === 0 || !usable.every(looksRandom))) {
    throw new Error(
      'the cluster secret is too short or too repetitive. Without --tls-cert, an attacker on the network could ' +
        `guess it, so it must be random. Generate a new secret: ${formatStoreCommand('openssl rand -hex 32', path)}`,
    )
  }
  return usable
}

/**
 * Parses the secret file. If it has one or two lines of at least the minimum length, each line is a secret. Any other
 * text is a single secret, including its line breaks. Two lines of wrapped base64 are ambiguous: some earlier releases
 * read them as one secret, and others as two. Both interpretations are accepted.
 */
function parseSecrets(text: string): string[] {
  const lines = text.split(/\s*\n\s*/)
  if (lines.length > LINES_MAX || lines.some(({ length }) => length < SECRET_CHARS_MIN)) return [text]
  return isWrapped(text) ? [...lines, text] : lines
}

/** Whether the text is base64 that `openssl` or `base64` has wrapped over several lines. */
function isWrapped(text: string): boolean {
  return WRAPPED_BASE64.test(text) && /[^\da-f\s]/i.test(text)
}

function looksRandom(secret: string): boolean {
  return secret.length >= RANDOM_SECRET_CHARS_MIN && new Set(secret).size >= RANDOM_SECRET_DISTINCT_CHARS_MIN
}
