// The authenticated caller of a WebSocket. A socket can outlive its credential, so the client can replace the
// credential with a newer one for the same principal without reconnecting.

import { limits } from '../../../core/base/index.ts'
import type { Caller } from '../../auth/index.ts'
import type { Join } from '../../../core/groups/index.ts'
import { Problem } from '../../wire/index.ts'
import type { SubscribeOp } from '../schemas/push-ops.ts'
import type { PushContext } from '../context.ts'
import { errorMessage, welcomeMessage } from '../messages.ts'
import { joinOf } from '../member/member-join.ts'
import { Pace } from '../pace.ts'

export class SocketCaller {
  readonly #context: PushContext
  /** Called when the caller's permissions may have changed, or when quota throttling ends. */
  readonly #judge: () => void
  readonly #address: string
  #now: Caller
  #unwatch: () => void
  #isEnded = false
  readonly #pace: Pace

  constructor(context: PushContext, caller: Caller, address: string, judge: () => void) {
    this.#address = address
    this.#pace = new Pace(caller.allowance, context, judge)
    this.#context = context
    this.#judge = judge
    this.#now = caller
    this.#unwatch = context.gate.watch(caller, judge)
  }

  get now(): Caller {
    return this.#now
  }

  /** Records a denied operation in the audit log and returns the error message for the client. */
  refused(id: string | null, op: string, problem: Problem): string {
    const { resource = {} } = problem.numbers as { resource?: Readonly<Record<string, string>> }
    this.#context.audit?.refused({
      principal: this.#now.principal,
      address: this.#address,
      action: `socket ${op}`,
      resource,
      status: problem.status,
      code: problem.code,
    })
    return errorMessage({ id }, problem)
  }

  /** Builds a join command for a member that this caller will own. */
  joinOf(op: SubscribeOp, group: string, member: string): Omit<Join, 'kind'> {
    return joinOf(op, group, member, this.#now.askerAt(this.#context.broker.image.featureLevel))
  }

  /** True while sending is paused because the caller has exceeded its quota. */
  get isHeld(): boolean {
    return this.#pace.isHeld
  }

  /** Charges an outgoing message to the caller's quota and returns it unchanged. */
  paid(text: string): string {
    this.#pace.spend(text.length)
    return text
  }

  welcome(): string {
    const { nodeId, heartbeatMs } = this.#context
    return welcomeMessage(nodeId, limits.SOCKET_FRAME_BYTES_MAX, heartbeatMs, this.#now.standing.expiresAt)
  }

  /**
   * Replaces the socket's credential and returns a new welcome message. If the token is rejected, returns an error
   * message and keeps the previous credential.
   */
  async show(id: string | null, token: string): Promise<string> {
    const { gate } = this.#context
    const caller = await gate.admitLate(`Bearer ${token}`)
    if (caller instanceof Problem) return this.refused(id, 'hello', caller)
    const { principal, isAnonymous } = this.#now
    if (caller.principal !== principal && !isAnonymous) {
      const problem = new Problem(
        'not-allowed',
        `This connection is authenticated as ${principal}. Open a new connection to use another principal.`,
        { principal },
      )
      return this.refused(id, 'hello', problem)
    }
    if (!this.#isEnded) {
      this.#unwatch()
      this.#now = caller.metered(this.#now.allowance)
      this.#unwatch = gate.watch(this.#now, this.#judge)
      this.#judge()
    }
    return this.welcome()
  }

  end(): void {
    this.#isEnded = true
    this.#unwatch()
  }
}
