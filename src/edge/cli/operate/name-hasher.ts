// Implements `naru debug bundle --hash-names`, which removes the names of topics, groups, queues and hosts from a
// bundle.
//
// Names also occur inside messages, where they cannot be distinguished from other words, so every string is hashed
// unless its field is on an allowlist. The hash key is generated for one bundle and never stored. Equal strings
// therefore have equal hashes within a bundle, but a recipient cannot recover a name by guessing.

/**
 * JSON fields that are not hashed. Their values are either constants defined by the broker or results of host checks.
 */
const UNHASHED_FIELDS = new Set(
  'check clusterStatus code drains event found health level scope severity state status version want'.split(' '),
)
/** Metric labels that are not hashed, because their values are fixed terms or numbers. */
const UNHASHED_LABELS = new Set(
  'broker bun by code commit follower how kind le leader level op peer pool reason result route state status version via'.split(
    ' ',
  ),
)
const ISO_TIME_PATTERN = /^\d{4}-\d\d-\d\dT\d\d:[\d:.]+Z$/
const HASH_CHARS = 12

export class NameHasher {
  readonly #key = crypto.getRandomValues(new Uint8Array(32))
  readonly #originalsByHash = new Map<string, string>()

  /** Maps each hash to its original string. Only the creator of the bundle should see this mapping. */
  get originalsByHash(): Record<string, string> {
    return Object.fromEntries(this.#originalsByHash)
  }

  hashJson(text: string): string {
    const hide = (field: string, value: unknown): unknown =>
      typeof value !== 'string' || UNHASHED_FIELDS.has(field) || ISO_TIME_PATTERN.test(value)
        ? value
        : this.#hashOf(value)
    return JSON.stringify(JSON.parse(text), hide)
  }

  hashMetrics(text: string): string {
    return text.replaceAll(/(\w+)="((?:[^"\\]|\\.)*)"/g, (match, label: string, value: string) =>
      UNHASHED_LABELS.has(label) ? match : `${label}="${this.#hashOf(value)}"`,
    )
  }

  #hashOf(text: string): string {
    if (text === '') return text
    const hash = new Bun.CryptoHasher('sha256', this.#key).update(text).digest('hex').slice(0, HASH_CHARS)
    this.#originalsByHash.set(hash, text)
    return hash
  }
}
