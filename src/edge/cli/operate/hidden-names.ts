// naru debug bundle --hash-names: a bundle without the names of topics, groups, queues and machines.
//
// Names stand in sentences too, where they cannot be told from other words. So every text is replaced by a hash, but for those that are
// named here as harmless. The hash has a key that is made for one bundle and kept nowhere: the same text is the same hash throughout the
// bundle, and nobody can try out which name gives it.

/** Members whose values are words of the broker's own, or of naru doctor about the machine. */
const PLAIN_MEMBERS = new Set(
  'check clusterStatus code drains event found health level scope severity state status version want'.split(' '),
)
/** Labels of metrics whose values are such words, or numbers. */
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

  /** What each hash stands for. It is for who made the bundle. */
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
