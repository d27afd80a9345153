// Access-control workload that creates, restricts and revokes API keys while brokers fail, and tests the keys on every
// broker. After a revocation is acknowledged, no broker may accept the key for longer than one lease. At least one key
// must always be able to change access, whichever keys the operators revoke.

import { type Grant, isClusterActionAllowed } from '../../../src/core/foundation/access/index.ts'
import type { Broker } from '../../../src/core/broker/index.ts'
import {
  type AccessCommand,
  type AccessImage,
  ANONYMOUS_PRINCIPAL,
  BROKER_SESSION_TIMEOUT_MS,
} from '../../../src/core/cluster/metadata/index.ts'
import type { Clock } from '../../../src/core/foundation/ports/index.ts'
import { RequestAuthenticator } from '../../../src/edge/auth/index.ts'
import type { SimBrokerClient, SimClientContext } from '../broker/clients.ts'
import { assertGuarantee } from '../broker/ledger.ts'
import type { SimRandom } from '../random.ts'
import { WebhookClients } from './webhook-clients.ts'

const READ_GRANTS: readonly Grant[] = [{ actions: ['read'], topics: ['t'] }]
const ADMIN_GRANTS: readonly Grant[] = [{ actions: ['access'], cluster: true }]
/** Maximum lease duration. A lease ends one second before the broker session, plus a 5% allowance for clock drift. */
const LEASE_MS_MAX = (BROKER_SESSION_TIMEOUT_MS - 1_000) * 1.05
const OPERATOR_COUNT = 2

interface TrackedKey {
  readonly id: string
  /** Time at which the revocation was acknowledged, or Infinity if it has not been. */
  deniedAtMs: number
  /** True if a revocation was attempted, whatever its outcome. */
  isDoubtful: boolean
}

export class ApiKeyClients {
  readonly clients: readonly SimBrokerClient[]
  readonly #random: SimRandom
  readonly #nowMs: () => number
  readonly #webhooks: WebhookClients
  readonly #holders: TrackedKey[] = []
  readonly #gates = new WeakMap<Broker, RequestAuthenticator>()

  constructor(random: SimRandom, nowMs: () => number) {
    this.#random = random
    this.#nowMs = nowMs
    this.#webhooks = new WebhookClients(random)
    this.clients = Array.from({ length: OPERATOR_COUNT }, () => ({
      step: (site: SimClientContext) => this.#operate(site),
    }))
  }

  /** Creates an admin key and enables authentication. Resolves to false if either step fails. */
  async close({ member }: Broker): Promise<boolean> {
    const made = await member.changeAccess(this.#newKey(ANONYMOUS_PRINCIPAL, ADMIN_GRANTS))
    if (made.kind !== 'key') return false
    const closed = await member.changeAccess({ kind: 'set-access', by: `key:${made.key.id}`, mode: 'required' })
    return closed.kind === 'access' && closed.mode === 'required'
  }

  /** Checks, after all faults are healed, that the broker rejects every revoked key and accepts every unchanged key. */
  check(broker: Broker): void {
    const { access } = broker.image
    this.#checkOpenable(access)
    this.#webhooks.check(broker)
    for (const { id, deniedAtMs, isDoubtful } of this.#holders) {
      const mayRead = this.#mayRead(broker, id)
      assertGuarantee(
        deniedAtMs === Infinity || !mayRead,
        `API key ${id} can still read after its permission was revoked`,
      )
      assertGuarantee(isDoubtful || mayRead, `API key ${id} was created but is not accepted`)
    }
  }

  async #operate(site: SimClientContext): Promise<void> {
    const { member, image } = site.broker
    const admins = [...image.access.keys.values()].filter(({ grants }) => isClusterActionAllowed(grants, 'access'))
    if (admins.length === 0) return
    const random = this.#random
    const by = `key:${random.pick(admins).id}`
    const mayRead = this.#holders.filter(({ isDoubtful }) => !isDoubtful)
    const holder = mayRead.length === 0 ? null : random.pick(mayRead)
    switch (random.int(0, 6)) {
      case 0:
        await member.changeAccess(this.#newKey(by, ADMIN_GRANTS))
        return
      // Two operators may try to remove the last two admin keys concurrently.
      case 1:
        await member.changeAccess({ kind: 'remove-key', by, id: random.pick(admins).id })
        return
      case 2:
        await member.changeAccess({
          kind: 'alter-key',
          by,
          id: random.pick(admins).id,
          expiresAt: site.broker.nowMs() + 500,
        })
        return
      case 3:
        if (holder !== null) await this.#deny(site, holder, { kind: 'remove-key', by, id: holder.id })
        return
      case 4:
        if (holder !== null) await this.#deny(site, holder, { kind: 'alter-key', by, id: holder.id, grants: [] })
        return
      case 5:
        return this.#webhooks.step(site)
      default: {
        const made = await member.changeAccess(this.#newKey(by, READ_GRANTS))
        if (made.kind === 'key') this.#holders.push({ id: made.key.id, deniedAtMs: Infinity, isDoubtful: false })
      }
    }
  }

  async #deny(site: SimClientContext, holder: TrackedKey, command: AccessCommand): Promise<void> {
    holder.isDoubtful = true
    const reply = await site.broker.member.changeAccess(command)
    const isDone = reply.kind === 'key-gone' || reply.kind === 'key'
    if (!isDone) return
    holder.deniedAtMs = Math.min(holder.deniedAtMs, this.#nowMs())
    site.note(`revoked the permission of API key ${holder.id}`)
  }

  /** Checks that this broker rejects every key that was revoked more than one lease ago. */
  visit(broker: Broker): void {
    this.#checkOpenable(broker.image.access)
    for (const { id, deniedAtMs } of this.#holders) {
      const lateMs = this.#nowMs() - deniedAtMs - LEASE_MS_MAX
      if (lateMs > 0)
        assertGuarantee(
          !this.#mayRead(broker, id),
          `API key ${id} can still read ${lateMs.toFixed()} ms after every lease has expired`,
        )
    }
  }

  #checkOpenable({ mode, keys }: AccessImage): void {
    const isOpenable = [...keys.values()].some(
      ({ grants, expiresAt }) => expiresAt === null && isClusterActionAllowed(grants, 'access'),
    )
    assertGuarantee(mode !== 'required' || isOpenable, 'no API key has the access permission')
  }

  #mayRead(broker: Broker, id: string): boolean {
    let gate = this.#gates.get(broker)
    if (gate === undefined) {
      // A stub clock is enough, because the gate needs timers only to watch long-lived requests.
      gate = new RequestAuthenticator(broker, { monotonic: () => broker.monotonicMs() } as Clock, null)
      this.#gates.set(broker, gate)
    }
    return gate.callerForIdentity(`key:${id}`).mayOnTopic('read', 't')
  }

  #newKey(by: string, grants: readonly Grant[]): AccessCommand {
    const random = this.#random
    const id = Array.from({ length: 12 }, () => 'abcdefghijklmnopqrstuvwxyz'[random.int(0, 25)]).join('')
    const hash = Array.from({ length: 64 }, () => random.int(0, 15).toString(16)).join('')
    return { kind: 'create-key', by, id, hash, name: 'sim', grants, expiresAt: null }
  }
}
