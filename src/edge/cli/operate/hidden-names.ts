// Implements `naru debug bundle --hash-names`, which removes the names of topics, groups, queues and hosts from a
// bundle.
//
// Names also occur inside messages, where they cannot be distinguished from other words, so every string is hashed
// unless its field is on an allowlist. The hash key is generated for one bundle and never stored. Equal strings
// therefore have equal hashes within a bundle, but a recipient cannot recover a name by guessing.

/** JSON fields that are not hashed, because their values are fixed terms of the broker or host check results. */
const PLAIN_MEMBERS = new Set(
  'check clusterStatus code drains event found health level scope severity state status version want'.split(' '),
)
/** Metric labels that are not hashed, because their values are fixed terms or numbers. */
const PLAIN_LABELS = new Set(
  'broker bun by code commit follower how kind le leader level op peer pool reason result route state status version via'.split(
    ' ',
  ),
)
const TIME = /^\d{4}-\d\d-\d\dT\d\d:[\d:.]+Z$/
const HASH_CHARS = 12

export class HiddenNames {
  readonly #key = crypto.getRandomValues(new Uint8Array(32))
  readonly #texts = new Map<string, string>()

  /** Maps each hash to its original string. Only the creator of the bundle should see this mapping. */
  get texts(): Record<string, string> {
    return Object.fromEntries(this.#texts)
  }

  inJson(text: string): string {
    const hide = (member: string, value: unknown): unknown =>
      typeof value !== 'string' || PLAIN_MEMBERS.has(member) || TIME.test(value) ? value : this.#hashOf(value)
    return JSON.stringify(JSON.parse(text), hide)
  }

  inMetrics(text: string): string {
    return text.replaceAll(/(\w+)="((?:[^"\\]|\\.)*)"/g, (whole, label: string, value: string) =>
      PLAIN_LABELS.has(label) ? whole : `${label}="${this.#hashOf(value)}"`,
    )
  }

  #hashOf(text: string): string {
    if (text === '') return text
    const hash = new Bun.CryptoHasher('sha256', this.#key).update(text).digest('hex').slice(0, HASH_CHARS)
    this.#texts.set(hash, text)
    return hash
  }
}
