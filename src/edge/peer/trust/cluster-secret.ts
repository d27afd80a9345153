// The secret that all brokers of a cluster share, from its file. To change it without stopping the cluster, the file may hold two, a line
// each: a broker proves with the first and takes both. So the new one is added as second line everywhere, then the lines change places,
// then the old one goes.

import { readSecretFile } from '../../host/index.ts'

const CHARS_MIN = 16
const LINES_MAX = 2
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

  /** The one to prove with first. */
  get now(): readonly string[] {
    return this.#secrets
  }

  /** Reads the file again. Whether it holds something else; throws as the constructor, and then nothing changes. */
  renew(): boolean {
    const secrets = read(this.#path, this.#isExposed)
    const isSame = secrets.join('\n') === this.#secrets.join('\n')
    this.#secrets = secrets
    return !isSame
  }
}

function read(path: string, isExposed: boolean): readonly string[] {
  const file = readSecretFile(path)
  if (file.kind === 'unusable') throw new Error(file.why)
  const secrets = file.text.split(/\s*\n\s*/)
  if (secrets.length > LINES_MAX) {
    throw new Error(
      `${path} has ${secrets.length} lines, but at most ${LINES_MAX} are allowed: the secret and its replacement`,
    )
  }
  const short = secrets.find(({ length }) => length < CHARS_MIN)
  if (short !== undefined) {
    throw new Error(`${path} contains a secret of ${short.length} characters, but at least ${CHARS_MIN} are required`)
  }
  if (isExposed && !secrets.every(isDrawn)) {
    throw new Error(`without --tls-cert the secret must be random. Generate one: openssl rand -hex 32 > ${path}`)
  }
  return secrets
}

function isDrawn(secret: string): boolean {
  return secret.length >= DRAWN_CHARS_MIN && new Set(secret).size >= DRAWN_DISTINCT_MIN
}
