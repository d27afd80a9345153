// Implements `broker.groups.classic`, the requests of Kafka's group protocols. A join waits for the next generation, and a
// sync for the leader's assignments. Both are answered from the committed view.

import type { FetchWaitManager } from '../../data/contracts/index.ts'
import type { Timers } from '../../foundation/timers/index.ts'
import type { CoordinatorRegistry } from '../coordinator/index.ts'
import type { GroupCoordinator } from './group-coordinator.ts'
import type {
  ClassicCommitCommand,
  ClassicHeartbeatCommand,
  ClassicJoinCommand,
  ClassicLeaveCommand,
  ClassicRefusal,
  ClassicSender,
  ClassicSyncCommand,
  ConsumerHeartbeatCommand,
  ConsumerHeartbeatReply,
} from './machine/classic-commands.ts'
import { classicRefusal } from './machine/classic/senders.ts'
import type { GroupCommand, GroupReply } from './machine/commands.ts'
import { isOwnedByOtherPrincipal } from './machine/commands/decision.ts'
import type { ClassicGroupView, MemberView } from './machine/view.ts'
import type { GroupServiceRefusal } from './requests.ts'

/** How often a waiting request renews its member's session, which also confirms that this broker is the coordinator. */
const RENEWAL_INTERVAL_MS = 1_000

export type ClassicServiceRefusal = ClassicRefusal | GroupServiceRefusal

interface ClassicMembersContext {
  readonly coordinators: CoordinatorRegistry<GroupCoordinator>
  readonly waiting: FetchWaitManager
  readonly timers: Timers
  submit(command: GroupCommand, createIfMissing: boolean): Promise<GroupReply | GroupServiceRefusal>
}

export class ClassicMemberService {
  readonly #context: ClassicMembersContext

  constructor(context: ClassicMembersContext) {
    this.#context = context
  }

  /** Resolves to the generation that includes the member. The wait ends early once `isAbandoned` returns true. */
  async join(
    command: ClassicJoinCommand,
    isAbandoned: () => boolean,
  ): Promise<{ group: ClassicGroupView; replacedLeader: string | null } | ClassicServiceRefusal> {
    const reply = await this.#context.submit(command, true)
    if (reply.kind !== 'classic-joining') return reply as ClassicServiceRefusal
    const group = await this.#waitUntil(command, isAbandoned, ({ generation }) => generation >= reply.generation)
    return 'kind' in group ? group : { group, replacedLeader: reply.replacedLeader ?? null }
  }

  /** Resolves to the group once it has the assignments of the member's generation. */
  async sync(
    command: ClassicSyncCommand,
    isAbandoned: () => boolean,
  ): Promise<ClassicGroupView | ClassicServiceRefusal> {
    const reply = await this.#context.submit(command, false)
    if (reply.kind !== 'classic-accepted') return reply as ClassicServiceRefusal
    const isIn = (group: ClassicGroupView, phase: ClassicGroupView['phase']): boolean =>
      group.generation === command.generation && group.phase === phase
    const group = await this.#waitUntil(command, isAbandoned, (group) => !isIn(group, 'syncing'))
    return 'kind' in group || isIn(group, 'stable') ? group : classicRefusal('rebalancing')
  }

  /** Submits a command that does not wait for other members. Resolves to null on success. */
  async submit(
    command: ClassicHeartbeatCommand | ClassicLeaveCommand | ClassicCommitCommand,
  ): Promise<ClassicServiceRefusal | null> {
    const reply = await this.#context.submit(command, command.kind === 'classic-commit')
    const isDone = reply.kind === 'classic-accepted' || reply.kind === 'left' || reply.kind === 'committed'
    return isDone ? null : (reply as ClassicServiceRefusal)
  }

  /** Resolves to the committed state of the sender's member, or to null if the group has no such member. */
  async findMember(sender: ClassicSender): Promise<MemberView | GroupServiceRefusal | null> {
    const { group, member } = sender
    const coordinator = await this.#context.coordinators.of(group, true)
    const read = coordinator === null || 'kind' in coordinator ? coordinator : await coordinator.view()
    if (read === null || 'kind' in read) return read
    const found = read.view.groups.get(group)?.members.get(member) ?? null
    return found !== null && isOwnedByOtherPrincipal(found, sender) ? { kind: 'foreign-member', group, member } : found
  }

  async consumerHeartbeat(
    command: ConsumerHeartbeatCommand,
  ): Promise<ConsumerHeartbeatReply | { kind: 'left' } | ClassicServiceRefusal> {
    const reply = await this.#context.submit(command, true)
    return reply.kind === 'consumer-alive' || reply.kind === 'left' ? reply : (reply as ClassicServiceRefusal)
  }

  async #waitUntil(
    { group, member, instance }: ClassicSender,
    isAbandoned: () => boolean,
    isReached: (group: ClassicGroupView) => boolean,
  ): Promise<ClassicGroupView | ClassicServiceRefusal> {
    const { coordinators, waiting, timers } = this.#context
    for (;;) {
      const coordinator = coordinators.localCoordinator(group)
      if (coordinator === null) return coordinators.refusalOf(group)
      const view = coordinator.groups.get(group)?.classic
      if (view?.members.has(member) === true && isReached(view)) return view
      const deadlineMs = timers.nowMs() + RENEWAL_INTERVAL_MS
      const reason = await waiting.wait([coordinator.phaseWaitListOf(group)], deadlineMs, () => {})
      if (reason === 'closing' || isAbandoned()) return { kind: 'closing' }
      const refusal = await this.submit({ kind: 'classic-heartbeat', group, member, instance, generation: null })
      if (refusal !== null) return refusal
    }
  }
}
