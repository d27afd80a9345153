// Whose socket it is. A credential ends before a socket has to: a newer one of the same principal takes its place, and all goes on.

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
  /** Called whenever the caller may stand otherwise, or be sent to again. */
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

  /** What the caller is told who may not do this; it is written down. */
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

  /** The member is the caller's. */
  joinOf(op: SubscribeOp, group: string, member: string): Omit<Join, 'kind'> {
    return joinOf(op, group, member, this.#now.askerAt(this.#context.broker.image.featureLevel))
  }

  /** It has had more than its quota gives, and is sent nothing for now. */
  get isHeld(): boolean {
    return this.#pace.isHeld
  }

  /** Returns the text, which is sent and counted. */
  paid(text: string): string {
    this.#pace.spend(text.length)
    return text
  }

  welcome(): string {
    const { nodeId, heartbeatMs } = this.#context
    return welcomeMessage(nodeId, limits.SOCKET_FRAME_BYTES_MAX, heartbeatMs, this.#now.standing.expiresAt)
  }

  /** Returns the answer: another welcome, or why the credential is not taken, and then the one before stays. */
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
