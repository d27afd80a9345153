// Creates and revokes the tickets of a few users while brokers fail. Several API keys create them. From the moment at
// which a revocation returns, no broker may accept an earlier ticket that it covers, even if that broker is frozen, cut
// off or has a wrong clock. No other ticket may be called revoked, such as one that names none of the caller's topics.

import type { Broker } from '../../../src/core/broker/index.ts'
import { ADMIN_PRINCIPAL, EVERY_CREATOR } from '../../../src/core/cluster/metadata/index.ts'
import type { Clock } from '../../../src/core/foundation/ports/index.ts'
import {
  type AuthenticatedCaller,
  generateApiKey,
  hashSubject,
  parseApiKey,
  RequestAuthenticator,
} from '../../../src/edge/auth/index.ts'
import type { SimBrokerClient, SimClientContext } from '../broker/clients.ts'
import { assertGuarantee } from '../broker/ledger.ts'
import type { SimRandom } from '../random.ts'

const keyOf = (byte: number) => parseApiKey(generateApiKey((bytes) => bytes.fill(byte)))!

/** `patterns` are the topics of the backend's grant, and `topics` those of the run that match them. */
function backendOf(byte: number, patterns: string[], topics: string[]) {
  const key = keyOf(byte)
  return { key, principal: `key:${key.id}`, patterns, topics }
}
type Backend = ReturnType<typeof backendOf>

/** The admin key works on a broker without a lease, which makes its tickets the hardest to end. */
const ADMIN: Backend = { ...backendOf(7, ['*'], ['chat', 'shop.a', 'shop.b']), principal: ADMIN_PRINCIPAL }
const CHAT = backendOf(8, ['chat'], ['chat'])
const SECOND_CHAT = backendOf(9, ['chat'], ['chat'])
const SHOP = backendOf(10, ['shop.*'], ['shop.a', 'shop.b'])
const BACKENDS = [CHAT, SECOND_CHAT, SHOP]

interface Revocation {
  readonly subject: string
  readonly by: Backend
  /** Absent for a revocation on the topics of `by`. */
  readonly creator?: string
}

/** Each user is revoked in few ways, so that some of the user's tickets must survive the whole run. */
const REVOCATIONS: readonly Revocation[] = [
  { subject: 'ann', by: CHAT },
  { subject: 'ann', by: SECOND_CHAT },
  { subject: 'bob', by: SHOP },
  { subject: 'bob', by: CHAT, creator: CHAT.principal },
  { subject: 'cat', by: ADMIN, creator: ADMIN_PRINCIPAL },
  { subject: 'cat', by: ADMIN, creator: EVERY_CREATOR },
]
const USERS = ['ann', 'bob', 'cat', 'dan']
const TICKET_MS = 3_600_000
const TICKETS_MAX = 24

interface TrackedTicket {
  readonly subject: string
  readonly creator: string
  readonly topics: readonly string[]
  readonly text: string
  /** The open connection of the ticket's page at each broker. */
  readonly callers: WeakMap<Broker, AuthenticatedCaller>
  isRevoked: boolean
}

function covers({ subject, by, creator }: Revocation, ticket: TrackedTicket): boolean {
  if (subject !== ticket.subject) return false
  if (creator === undefined) return ticket.topics.some((topic) => by.topics.includes(topic))
  return creator === EVERY_CREATOR || creator === ticket.creator
}

export class TicketClients {
  readonly clients: readonly SimBrokerClient[] = [{ step: (site) => this.#step(site) }]
  readonly #random: SimRandom
  readonly #brokers: () => readonly Broker[]
  readonly #gates = new WeakMap<Broker, RequestAuthenticator>()
  readonly #tickets: TrackedTicket[] = []

  /** `brokers` returns every running broker, including the frozen ones. */
  constructor(random: SimRandom, brokers: () => readonly Broker[]) {
    this.#random = random
    this.#brokers = brokers
  }

  visit(broker: Broker): void {
    for (const ticket of this.#tickets) {
      const { subject, creator, topics, text, callers, isRevoked } = ticket
      const caller = callers.getOrInsertComputed(broker, () => this.#gateOf(broker).callerForIdentity(text))
      const denial = caller.userDenial
      const place = `broker ${broker.identity.nodeId}`
      const what = `ticket of ${subject} by ${creator} for ${topics.join()}`
      assertGuarantee(!isRevoked || denial !== null, `${place} accepts a revoked ${what}`)
      assertGuarantee(
        denial?.numbers['revoked'] !== true ||
          REVOCATIONS.some((revocation) => covers(revocation, ticket)) ||
          this.#hasClockJumped(broker),
        `${place} has ended a ${what}, which no revocation covers`,
      )
    }
  }

  /** A jump of the clock drops revocations early, and ends the tickets that are older than those. */
  #hasClockJumped({ image }: Broker): boolean {
    return image.access.revocations.horizon > 0
  }

  async #step(site: SimClientContext): Promise<void> {
    const { broker } = site
    const missing = BACKENDS.filter(({ key }) => broker.image.access.keys.get(key.id) === undefined)
    if (missing.length > 0) {
      await Promise.all(missing.map((one) => this.#createKey(broker, one)))
      return
    }
    const revocation = this.#random.pick(REVOCATIONS)
    const { subject, by, creator } = revocation
    this.#issue(broker, subject)
    this.#issue(broker, this.#random.pick(USERS))
    const earlier = this.#tickets.filter((ticket) => covers(revocation, ticket))
    const scope = creator === undefined ? { creator: by.principal, topics: by.patterns } : { creator }
    const reply = await broker.tickets.revoke({ by: by.principal, subjects: [hashSubject(subject)], ...scope })
    if (reply.kind !== 'tickets-revoked' || site.isDead) return
    site.note(`revoked the tickets of ${subject}`)
    for (const ticket of earlier) ticket.isRevoked = true
    for (const other of this.#brokers()) this.visit(other)
    const later = this.#gateOf(broker).callerForIdentity(this.#issue(broker, subject))
    assertGuarantee(later.userDenial?.numbers['revoked'] !== true, `a new ticket of ${subject} is revoked`)
  }

  async #createKey({ member }: Broker, { key: { id, hash }, patterns }: Backend): Promise<void> {
    const grants = [{ actions: ['read', 'write'], topics: patterns }] as const
    await member.changeAccess({ kind: 'create-key', by: ADMIN_PRINCIPAL, id, hash, name: id, grants, expiresAt: null })
  }

  #issue(broker: Broker, subject: string): string {
    const gate = this.#gateOf(broker)
    const backend = this.#random.pick([ADMIN, ADMIN, ...BACKENDS])
    const topics = [...new Set([this.#random.pick(backend.topics), this.#random.pick(backend.topics)])]
    const scope = { actions: ['read', 'write'], keys: null, tags: ['room'], subject } as const
    const text = gate.issueTicket(gate.callerForKey(backend.key), topics, broker.nowMs() + TICKET_MS, scope)
    this.#tickets.push({ subject, creator: backend.principal, topics, text, callers: new WeakMap(), isRevoked: false })
    if (this.#tickets.length > TICKETS_MAX) this.#tickets.splice(this.#random.int(0, TICKETS_MAX / 2), 1)
    return text
  }

  #gateOf(broker: Broker): RequestAuthenticator {
    // A stub clock is enough, because the gate needs timers only to watch long-lived requests.
    const clock = { monotonic: () => broker.monotonicMs() } as Clock
    return this.#gates.getOrInsertComputed(broker, () => new RequestAuthenticator(broker, clock, ADMIN.key))
  }
}
