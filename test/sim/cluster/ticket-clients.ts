// Creates and revokes the tickets of a few users while brokers fail. From the moment at which a revocation returns, no
// broker may accept an earlier ticket of that creator and user, even if it is frozen, cut off or has a wrong clock. No
// other ticket may be called revoked.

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

/** The admin key works on a broker without a lease, which makes its tickets the hardest to end. */
const ADMIN_KEY = parseApiKey(generateApiKey((bytes) => bytes.fill(7)))!
const USERS = ['ann', 'bob', 'cat']
const BYSTANDER = 'dan'
const TICKET_MS = 3_600_000
const TICKETS_MAX = 24

interface TrackedTicket {
  readonly subject: string
  readonly text: string
  /** The open connection of the ticket's page at each broker. */
  readonly callers: WeakMap<Broker, AuthenticatedCaller>
  isRevoked: boolean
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
      const { subject, text, callers, isRevoked } = ticket
      const caller = callers.getOrInsertComputed(broker, () => this.#gateOf(broker).callerForIdentity(text))
      const denial = caller.userDenial
      const place = `broker ${broker.identity.nodeId}`
      assertGuarantee(!isRevoked || denial !== null, `${place} accepts a revoked ticket of ${subject}`)
      assertGuarantee(
        subject !== BYSTANDER || denial?.numbers['revoked'] !== true || this.#hasClockJumped(broker),
        `${place} has revoked a ticket of ${subject}, whom nobody has revoked`,
      )
    }
  }

  /** A jump of the clock drops revocations early, and ends the tickets that are older than those. */
  #hasClockJumped({ image }: Broker): boolean {
    return image.access.revocations.horizon > 0
  }

  async #step(site: SimClientContext): Promise<void> {
    const { broker } = site
    const subject = this.#random.pick(USERS)
    this.#issue(broker, subject)
    this.#issue(broker, this.#random.pick([...USERS, BYSTANDER]))
    const earlier = this.#tickets.filter((ticket) => ticket.subject === subject)
    const creator = this.#random.pick([ADMIN_PRINCIPAL, EVERY_CREATOR])
    const reply = await broker.tickets.revoke({ by: ADMIN_PRINCIPAL, creator, subjects: [hashSubject(subject)] })
    if (reply.kind !== 'tickets-revoked' || site.isDead) return
    site.note(`revoked the tickets of ${subject}`)
    for (const ticket of earlier) ticket.isRevoked = true
    for (const other of this.#brokers()) this.visit(other)
    const later = this.#gateOf(broker).callerForIdentity(this.#issue(broker, subject))
    assertGuarantee(later.userDenial?.numbers['revoked'] !== true, `a new ticket of ${subject} is revoked`)
  }

  #issue(broker: Broker, subject: string): string {
    const gate = this.#gateOf(broker)
    const scope = { actions: ['read', 'write'], keys: null, tags: ['room'], subject } as const
    const text = gate.issueTicket(gate.callerForKey(ADMIN_KEY), ['t'], broker.nowMs() + TICKET_MS, scope)
    this.#tickets.push({ subject, text, callers: new WeakMap(), isRevoked: false })
    if (this.#tickets.length > TICKETS_MAX) this.#tickets.splice(this.#random.int(0, TICKETS_MAX / 2), 1)
    return text
  }

  #gateOf(broker: Broker): RequestAuthenticator {
    // A stub clock is enough, because the gate needs timers only to watch long-lived requests.
    const clock = { monotonic: () => broker.monotonicMs() } as Clock
    return this.#gates.getOrInsertComputed(broker, () => new RequestAuthenticator(broker, clock, ADMIN_KEY))
  }
}
