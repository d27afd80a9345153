// One client WebSocket, which carries subscriptions and produce operations. Operations run in the order received. Each
// response carries the `id` of its operation, and each pushed message carries the `sub` of its subscription. A rejected
// operation does not affect the others.
//
// Memory is bounded in both directions. No chunk is sent while the socket is buffering, and a client that reads nothing
// for `slowMs` is disconnected with code 1013 and can resume from its cursor. The broker stops reading from the socket
// while too many bytes of operations are in flight or too many responses are unread.

import { limits } from '../../../core/base/index.ts'
import type { Join } from '../../../core/groups/index.ts'
import type { Caller } from '../../auth/index.ts'
import {
  type ClientOp,
  readOp,
  type ReceiveOp,
  type RefusedOp,
  type SettleOp,
  type SubscribeOp,
} from '../schemas/push-ops.ts'
import { cursorOf, Problem, problemOf, servedByOf } from '../../wire/index.ts'
import { openPush, type PushRequest, subscriptionOn } from '../opening.ts'
import type { Pushing } from '../subscription.ts'
import type { Reset } from '../feed/unit-reader.ts'
import type { Unit } from '../feed/unit.ts'
import type { AssignedPlace, MemberPlace } from '../member/member-holds.ts'
import { Member, type MemberOutlet } from '../member.ts'
import {
  answerMessage,
  assignedMessage,
  deliveryMessage,
  drainMessage,
  errorMessage,
  joinedMessage,
  positionMessage,
  resetMessage,
  revokedMessage,
  subscribedMessage,
} from '../messages.ts'
import type { PushContext } from '../context.ts'
import { type DeliveryOutlet, Receiving } from '../queue/receiving.ts'
import { Outbox, type RawSocket } from './outbox.ts'
import type { SlowReader } from '../slow-readers.ts'
import { SocketCaller } from './socket-caller.ts'
import { refusalOfOp } from './op-needs.ts'
import { CloseCode, DRAINED_BYTES, UNREAD_BYTES_MAX } from './socket-bounds.ts'
import {
  creditOf,
  noSuchMember,
  noSuchSubscription,
  requestOf,
  subscribeFault,
  tooLargeForFrame,
} from './socket-ops.ts'
import { produceOver } from './socket-produce.ts'

export class PushSocket implements MemberOutlet, DeliveryOutlet, SlowReader {
  readonly way = 'ws'
  readonly #context: PushContext
  readonly #caller: SocketCaller
  readonly #raw: RawSocket
  readonly #outbox: Outbox
  readonly #subscriptions = new Map<string, Pushing>()
  /** The operation that opened each subscription. It is authorized again when the caller's permissions change. */
  readonly #asked = new WeakMap<Pushing, SubscribeOp | ReceiveOp>()
  /** Resolves when the latest asynchronous operation finishes. Null if none is in progress. */
  #ahead: Promise<void> | null = null
  /** Total size of the operations that have been received but have no response yet. */
  #underWayBytes = 0
  #underWayCount = 0
  #isPaused = false
  #isDraining = false
  #isClosed = false
  /**
   * Time at which the client last read data while the socket was stalled. `#stalledBytes` is the amount buffered then.
   */
  #stalledAtMs = 0
  #stalledBytes = 0

  constructor(context: PushContext, caller: Caller, raw: RawSocket) {
    this.#context = context
    this.#caller = new SocketCaller(context, caller, raw.remoteAddress, () => this.judge())
    this.#raw = raw
    this.#outbox = new Outbox(
      raw,
      context.flushes,
      () => this.#onStalled(),
      () => this.letGo(),
    )
    this.#send(this.#caller.welcome())
  }

  get subscriptionCount(): number {
    return this.#subscriptions.size
  }

  /** Handles an incoming frame. `text` is null for a binary frame. */
  message(text: string | null): void {
    if (this.#isClosed) return
    const op = text === null ? null : readOp(text)
    if (op === null || text === null)
      return this.#close(CloseCode.badFrame, 'each frame must be a text frame with one JSON object')
    if (this.#isDraining) return this.#send(errorMessage({ id: op.id ?? null }, problemOf({ kind: 'closing' })))
    if (this.#ahead === null) {
      const done = this.#perform(op, text.length)
      if (done instanceof Promise) this.#await(done, 0)
    } else {
      this.#begin(text.length)
      this.#await(
        this.#ahead.then(() => this.#perform(op, text.length)),
        text.length,
      )
    }
  }

  /**
   * Rechecks the caller's permissions. Closes the socket if the credential is no longer valid, ends the subscriptions
   * that are no longer allowed, and resumes the others.
   */
  judge(): void {
    const { ended } = this.#caller.now.standing
    // A broker that is cut off from its cluster cannot verify keys, so it uses a close code that makes the client
    // retry.
    if (ended !== null) return this.#close(ended.body().retryable ? CloseCode.slow : CloseCode.credential, ended.code)
    for (const subscription of [...this.#subscriptions.values()]) {
      const denied = refusalOfOp(this.#caller.now, this.#asked.get(subscription)!)
      if (denied === null) subscription.resume()
      else this.sendEnd(subscription, denied)
    }
  }

  /** Resumes the subscriptions if the send buffer has drained. Called when Bun has sent some buffered data. */
  drained(): void {
    if (this.#isClosed || !this.#outbox.isStalled || this.#raw.getBufferedAmount() > DRAINED_BYTES) return
    this.#outbox.isStalled = false
    this.#context.slow.delete(this)
    this.#mindReading()
    for (const subscription of this.#subscriptions.values()) subscription.resume()
  }

  /** Releases the socket's subscriptions and resources. Called when either side closes the connection. */
  closed(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    this.#caller.end()
    this.#outbox.clear()
    this.#context.slow.delete(this)
    for (const subscription of this.#subscriptions.values()) void this.#drop(subscription, !this.#isDraining)
    this.#subscriptions.clear()
  }

  /**
   * Notifies the client that the broker is stopping, and closes the socket once all in-flight operations have
   * responses.
   */
  drain(afterMs: number): void {
    this.#isDraining = true
    this.#send(drainMessage(afterMs))
    if (this.#underWayCount === 0) this.restart()
  }

  /** Closes the socket with code 1012, on which clients reconnect immediately. */
  restart(): void {
    this.#close(CloseCode.restart, 'the broker is restarting')
  }

  /** Closes the socket if the client has read none of the buffered data for `slowMs`. */
  lookAgain(nowMs: number): void {
    const buffered = this.#raw.getBufferedAmount()
    if (buffered < this.#stalledBytes) {
      this.#stalledAtMs = nowMs
      this.#stalledBytes = buffered
    } else if (nowMs - this.#stalledAtMs >= this.#context.slowMs) {
      this.letGo()
    }
  }

  letGo(): void {
    this.#close(CloseCode.slow, 'client too slow: reconnect and resume from the last cursor')
  }

  // --- Subscription output ---

  get isWritable(): boolean {
    return !this.#outbox.isStalled && !this.#isClosed && !this.#isDraining && !this.#caller.isHeld
  }

  /**
   * Sends a chunk and returns its size in bytes. If it does not fit in a frame, sends an error instead and returns -1,
   * which pauses the subscription.
   */
  sendUnit({ name }: Pushing, unit: Unit): number {
    const frame = unit.frame(name)
    const bytes = unit.bytesOf(frame)
    if (bytes > limits.SOCKET_FRAME_BYTES_MAX) {
      this.#send(errorMessage({ sub: name }, tooLargeForFrame(unit, bytes)))
      return -1
    }
    this.#send(this.#caller.paid(frame))
    return bytes
  }

  sendPosition({ name }: Pushing, cursor: string): void {
    this.#send(positionMessage(name, cursor))
  }

  sendDelivery({ name }: Pushing, records: string, full: readonly number[]): void {
    this.#send(this.#caller.paid(deliveryMessage(name, records, full)))
  }

  sendReset({ name }: Pushing, reset: Reset): void {
    this.#send(resetMessage(name, reset))
  }

  sendAssigned({ name }: Pushing, places: readonly AssignedPlace[], generation: number): void {
    this.#send(assignedMessage(name, places, generation))
  }

  sendRevoked({ name }: Pushing, places: readonly MemberPlace[], generation: number): void {
    this.#send(revokedMessage(name, places, generation))
  }

  /** Ends one subscription with an error. The socket and its other subscriptions stay open. */
  sendEnd(subscription: Pushing, problem: Problem): void {
    this.#send(errorMessage({ sub: subscription.name }, problem))
    this.#subscriptions.delete(subscription.name)
    void this.#drop(subscription)
  }

  /**
   * Closes the socket because the group has removed the member. A client that overlooked a mere error message would
   * keep processing records.
   */
  fenced(member: Member, problem: Problem): void {
    this.#context.members.delete(member)
    this.#send(errorMessage({ sub: member.name }, problem))
    this.#close(CloseCode.fenced, 'no longer a member of the group')
  }

  failed(subscription: Pushing, error: unknown): void {
    this.#context.onFailure(error)
    this.sendEnd(subscription, new Problem('internal', 'An unexpected error occurred. See the broker log for details.'))
  }

  // --- Client operations ---

  /** Authorizes and runs one operation. Returns a promise if the next operation must wait for it. */
  #perform(op: ClientOp | RefusedOp, bytes: number): void | Promise<void> {
    if (this.#isClosed) return
    if (op.op === 'refused') return this.#send(errorMessage(op, op.problem))
    const denied = refusalOfOp(this.#caller.now, op)
    if (denied !== null) return this.#send(this.#caller.refused(op.id ?? null, op.op, denied))
    switch (op.op) {
      case 'hello':
        if (op.token === undefined) return this.#send(this.#caller.welcome())
        return this.#caller.show(op.id ?? null, op.token).then((answer) => this.#send(answer))
      case 'ping':
        return this.#send(answerMessage('pong', op.id))
      case 'subscribe':
        return this.#subscribe(op)
      case 'credit':
        return this.#grant(op)
      case 'commit':
        return this.#commit(op)
      case 'release':
        return this.#release(op)
      case 'unsubscribe':
        return this.#unsubscribe(op)
      case 'receive':
        return this.#receive(op)
      case 'produce': {
        this.#begin(bytes)
        const answer = (text: string): void => {
          this.#send(text)
          this.#end(bytes)
        }
        const fail = (error: unknown): void => {
          this.#context.onFailure(error)
          answer(
            errorMessage(
              op,
              new Problem('internal', 'An unexpected error occurred. See the broker log for details.', {}, 'unknown'),
            ),
          )
        }
        return produceOver(this.#context.broker, this.#caller.now, op, answer, fail)?.catch(fail)
      }
      default:
        return this.#settle(op)
    }
  }

  async #subscribe(op: SubscribeOp): Promise<void> {
    const { id, group, member } = op
    if (group !== undefined && member !== undefined) return this.#join(op, this.#caller.joinOf(op, group, member))
    const asked = subscribeFault(op, this.#subscriptions) ?? requestOf(op, this.#context.broker.nowMs())
    const opened = asked instanceof Problem ? asked : await openPush(this.#context.broker, asked)
    if (opened instanceof Problem) return this.#send(errorMessage({ id }, opened))
    if (this.#isClosed) return opened.session.close()
    const credit = creditOf(op)
    const subscription = subscriptionOn(this.#context, this, { name: id, credit }, asked as PushRequest, opened)
    this.#add(subscription, op)
    this.#send(subscribedMessage(id, cursorOf(opened.session), servedByOf(opened.session)))
    for (const reset of opened.resets) this.sendReset(subscription, reset)
    subscription.resume()
  }

  /** Joins a consumer group. If another socket has the same member name, it is fenced after the join succeeds. */
  async #join(op: SubscribeOp, join: Omit<Join, 'kind'>): Promise<void> {
    const fault = subscribeFault(op, this.#subscriptions)
    if (fault !== null) return this.#send(errorMessage({ id: op.id }, fault))
    const { members } = this.#context
    const member = new Member(
      op.id,
      join,
      { credit: creditOf(op), isUncommitted: op.isolation === 'uncommitted' },
      this,
      this.#context,
    )
    const earlier = members.add(member)
    const generation = await member.join()
    if (generation instanceof Problem) {
      members.giveBack(member, earlier)
      return this.#send(errorMessage({ id: op.id }, generation))
    }
    if (this.#isClosed) return this.#drop(member)
    earlier?.replaced()
    this.#add(member, op)
    this.#send(joinedMessage(op.id, generation))
    member.start()
  }

  #receive(op: ReceiveOp): void {
    const receiving = new Receiving(op, this.#context, this, this.#caller.now)
    const fault = subscribeFault(op, this.#subscriptions) ?? receiving.elsewhere
    if (fault !== null) return this.#send(errorMessage({ id: op.id }, fault))
    this.#add(receiving, op)
    this.#send(answerMessage('ok', op.id))
    receiving.resume()
  }

  #add(subscription: Pushing, op: SubscribeOp | ReceiveOp): void {
    this.#asked.set(subscription, op)
    this.#subscriptions.set(subscription.name, subscription)
    this.#context.pulse.add(subscription)
  }

  /** Adds credit to a subscription. The client gets a response only if the operation fails. */
  #grant(op: Extract<ClientOp, { op: 'credit' }>): void {
    const subscription = this.#subscriptions.get(op.sub)
    const place = { id: op.id ?? null, sub: op.sub }
    if (subscription === undefined) return this.#send(errorMessage(place, noSuchSubscription(op.sub)))
    if (subscription.grant(op.records, op.bytes)) return
    const message = `the subscription was opened without credit, or its credit would exceed ${limits.CREDIT_MAX}`
    this.#send(errorMessage(place, Problem.at('/records', message)))
  }

  #settle(op: SettleOp): void {
    const receiving = this.#subscriptions.get(op.sub)
    if (!(receiving instanceof Receiving)) return this.#send(errorMessage(op, noSuchSubscription(op.sub)))
    this.#answerLater(op, receiving.settle(op))
  }

  #commit(op: Extract<ClientOp, { op: 'commit' }>): void {
    const member = this.#subscriptions.get(op.sub)
    if (!(member instanceof Member)) return this.#send(errorMessage(op, noSuchMember(op.sub)))
    this.#answerLater(op, member.commit(op, this.#caller.now))
  }

  /**
   * Sends the response when `done` settles. The operation's order is already fixed, so later operations do not wait for
   * it.
   */
  #answerLater(op: { readonly id: string; readonly sub: string }, done: Promise<Problem | null>): void {
    this.#begin(0)
    const answer = (problem: Problem | null): void => {
      this.#send(problem === null ? answerMessage('ok', op.id) : errorMessage(op, problem))
      this.#end(0)
    }
    done.then(answer, (error: unknown) => {
      this.#context.onFailure(error)
      answer(new Problem('internal', 'An unexpected error occurred. See the broker log for details.', {}, 'unknown'))
    })
  }

  /**
   * Releases revoked partitions. Responds after the commits in progress have finished, so that the next owner starts
   * after them.
   */
  async #release(op: Extract<ClientOp, { op: 'release' }>): Promise<void> {
    const member = this.#subscriptions.get(op.sub)
    if (!(member instanceof Member)) return this.#send(errorMessage(op, noSuchMember(op.sub)))
    await member.release()
    this.#send(answerMessage('ok', op.id))
  }

  async #unsubscribe(op: Extract<ClientOp, { op: 'unsubscribe' }>): Promise<void> {
    const subscription = this.#subscriptions.get(op.sub)
    if (subscription === undefined) return this.#send(errorMessage(op, noSuchSubscription(op.sub)))
    this.#subscriptions.delete(op.sub)
    await this.#drop(subscription)
    this.#send(answerMessage('ok', op.id))
  }

  /** Closes a subscription. If it is a group member, it also leaves the group. */
  async #drop(subscription: Pushing, isLost = false): Promise<void> {
    this.#context.pulse.delete(subscription)
    subscription.close(isLost)
    // During a broker shutdown, members keep their partitions so that their clients can resume after the restart.
    if (!(subscription instanceof Member) || !this.#context.members.delete(subscription) || this.#isDraining) return
    await subscription.leave().catch((error: unknown) => this.#context.onFailure(error))
  }

  // --- Ordering and backpressure ---

  /** Makes later operations wait for `done`, so that operations run in order. */
  #await(done: Promise<void>, bytes: number): void {
    const settled = done.catch((error: unknown) => {
      this.#context.onFailure(error)
      this.#close(1011, 'internal broker error')
    })
    const ahead = settled.then(() => {
      if (bytes > 0) this.#end(bytes)
      if (this.#ahead === ahead) this.#ahead = null
    })
    this.#ahead = ahead
  }

  /** Counts an operation as in flight until its response is sent. */
  #begin(bytes: number): void {
    this.#underWayCount++
    this.#underWayBytes += bytes
    this.#mindReading()
  }

  #end(bytes: number): void {
    this.#underWayCount--
    this.#underWayBytes -= bytes
    this.#mindReading()
    if (this.#isDraining && this.#underWayCount === 0) this.restart()
  }

  /**
   * Pauses reading from the socket while in-flight operations or unread responses use too much memory, and resumes it
   * afterwards.
   */
  #mindReading(): void {
    if (this.#isClosed) return
    const isFull =
      this.#underWayBytes > limits.SOCKET_PRODUCE_BYTES_MAX ||
      (this.#outbox.isStalled && this.#raw.getBufferedAmount() > UNREAD_BYTES_MAX + this.#stalledBytes)
    if (isFull === this.#isPaused) return
    this.#isPaused = isFull
    if (isFull) this.#raw.pause()
    else this.#raw.resume()
  }

  /** Registers the socket as a slow reader when Bun starts buffering. No chunk is sent until the buffer drains. */
  #onStalled(): void {
    this.#stalledAtMs = this.#context.monotonicMs()
    this.#stalledBytes = this.#raw.getBufferedAmount()
    this.#context.slow.add(this, this.#stalledBytes)
  }

  #send(text: string): void {
    if (this.#isClosed) return
    this.#outbox.send(text)
    if (this.#outbox.isStalled) this.#mindReading()
  }

  #close(code: number, reason: string): void {
    if (this.#isClosed) return
    this.#outbox.flush()
    if (this.#isClosed) return
    this.closed()
    this.#raw.close(code, reason)
  }
}
