// Whoever makes a request, as far as it has been proved, and what that one may do. Handlers ask it, and never look at credentials.
//
// A caller answers by the latest metadata each time it is asked, so whoever holds one for long (a socket, a stream, an upload) finds out
// that a grant was taken or a key revoked by asking again.

import {
  type ClusterAction,
  type Grant,
  type GroupAction,
  mayOnCluster,
  mayOnGroup,
  mayOnSomeTopic,
  mayOnTopic,
  type Quota,
  type TopicAction,
} from '../../core/access/index.ts'
import type { TopicId } from '../../core/base/index.ts'
import { ANONYMOUS, type ClusterImage, OWNERS_LEVEL } from '../../core/cluster/index.ts'
import { epochBy, proofBy } from './proof.ts'
import { isSameHash } from './key-text.ts'
import { type Holder, Problem } from '../wire/index.ts'
import type { Allowance } from './quotas.ts'

/** How far a producer may raise its granted epoch. The epoch proves ownership, so most values must stay invalid. */
const EPOCH_BUMPS_MAX = 1_000

/** How a caller stands at one moment. */
export interface Standing {
  readonly grants: readonly Grant[]
  /** Access is open: nobody is held against grants. */
  readonly isFree: boolean
  /** When the credential ends; null: it does not. */
  readonly expiresAt: number | null
  /** Why the credential is good for nothing any more; null: it is good. */
  readonly ended: Problem | null
  /** Of the key itself. */
  readonly quota?: Quota | undefined
  /** What was asked before and is allowed, as whoever judges it names it: the same few things are asked over and over. */
  readonly allowed: WeakSet<object>
}

/** Who a caller is, whatever that one may do at the moment. */
export interface Proven {
  /** `key:<id>`, `jwt:<issuer>/<subject>`, or `anonymous` without a credential. */
  readonly principal: string
  /** By which other brokers know the caller, too: identity.ts. */
  readonly identity: string
  /** Hashes of the secrets that are in force, the newest first. None: nobody is told apart. */
  secrets(): readonly string[]
}

export class Caller implements Holder {
  /** What the caller may take of this broker. Null: as much as there is. */
  readonly allowance: Allowance | null
  readonly #who: Proven
  readonly #now: () => Standing

  constructor(who: Proven, now: () => Standing, allowance: Allowance | null = null) {
    this.allowance = allowance
    this.#who = who
    this.#now = now
  }

  /** One whose standing never changes. */
  static fixed(principal: string, grants: readonly Grant[], isFree: boolean): Caller {
    const standing = { grants, isFree, expiresAt: null, ended: null, allowed: new WeakSet() }
    return new Caller({ principal, identity: principal, secrets: () => [] }, () => standing)
  }

  /** The same one, counted. */
  metered(allowance: Allowance | null): Caller {
    return new Caller(this.#who, this.#now, allowance)
  }

  get principal(): string {
    return this.#who.principal
  }

  get identity(): string {
    return this.#who.identity
  }

  get standing(): Standing {
    return this.#now()
  }

  get isAnonymous(): boolean {
    return this.principal === ANONYMOUS
  }

  /** What an Idempotency-Key is held apart by. Empty where nobody is told apart, as before there were keys. */
  get idempotencyScope(): string {
    return this.isAnonymous ? '' : this.principal
  }

  /** Whose the members of groups are that the caller joins. Empty where nobody is told apart. */
  askerAt(featureLevel: number): { readonly by?: string } {
    return featureLevel < OWNERS_LEVEL || this.isAnonymous || this.#now().isFree ? {} : { by: this.principal }
  }

  proofOf(thing: string): string {
    const [secret] = this.#who.secrets()
    return secret === undefined ? '' : proofBy(secret, thing)
  }

  holds(thing: string, proof: string): boolean {
    if (this.#now().isFree) return true
    const secrets = this.#who.secrets()
    return secrets.length === 0 ? proof === '' : secrets.some((secret) => isSameHash(proofBy(secret, thing), proof))
  }

  /** With this epoch the caller gets a producer id, and nobody else may write under it: the epoch is the proof. */
  producerEpochOf(producerId: number): number {
    const [secret] = this.#who.secrets()
    return secret === undefined ? 0 : epochBy(secret, producerId)
  }

  /**
   * Returns null if the caller may write with this producer id and epoch. The owner of an id may raise the epoch that it
   * was granted, which fences its earlier epochs. If access is open, every caller counts as the owner.
   */
  producerRefusal(producerId: number, epoch: number): 'foreign-producer' | null {
    if (this.#now().isFree) return null
    const secrets = this.#who.secrets()
    const granted = secrets.length === 0 ? [0] : secrets.map((secret) => epochBy(secret, producerId))
    return granted.some((first) => epoch >= first && epoch - first <= EPOCH_BUMPS_MAX) ? null : 'foreign-producer'
  }

  mayOnTopic(action: TopicAction, topic: string): boolean {
    const { isFree, grants } = this.#now()
    return isFree || mayOnTopic(grants, action, topic)
  }

  mayOnSomeTopic(action: TopicAction): boolean {
    const { isFree, grants } = this.#now()
    return isFree || mayOnSomeTopic(grants, action)
  }

  mayOnGroup(action: GroupAction, group: string): boolean {
    const { isFree, grants } = this.#now()
    return isFree || mayOnGroup(grants, action, group)
  }

  /** Null: all of them are allowed. */
  topicsRefusal(action: TopicAction, topics: readonly string[]): Problem | null {
    if (this.#now().isFree) return null
    const forbidden = topics.find((topic) => !this.mayOnTopic(action, topic))
    return forbidden === undefined ? null : this.refusal(action, { topic: forbidden })
  }

  /**
   * For topics named by id, as in a cursor. The answer would tell what they are called, and where they end. Ids of topics that are gone are
   * left to whoever looks them up.
   */
  positionsRefusal(places: Iterable<{ readonly topicId: TopicId | null }>, image: ClusterImage): Problem | null {
    if (this.#now().isFree) return null
    for (const { topicId } of places) {
      const topic = topicId === null ? null : image.topicById(topicId)
      if (topic !== null && !this.mayOnTopic('describe', topic.name))
        return this.refusal('describe', { topic: topic.id })
    }
    return null
  }

  clusterRefusal(action: ClusterAction): Problem | null {
    const { isFree, grants } = this.#now()
    return isFree || mayOnCluster(grants, action) ? null : this.refusal(action, { cluster: true })
  }

  groupRefusal(action: GroupAction, group: string): Problem | null {
    return this.mayOnGroup(action, group) ? null : this.refusal(action, { group })
  }

  /**
   * Says what is missing, and never whether the thing is there: what a caller may not describe does not exist for it. Without a credential
   * the answer is that one is missing, and with one that has ended, that it has.
   */
  refusal(
    action: string,
    resource: { topic: string } | { group: string } | { schedule: string } | { cluster: true },
  ): Problem {
    const { ended } = this.#now()
    if (ended !== null) return ended
    if (this.isAnonymous) return tokenMissing()
    const { principal } = this
    const [[kind, name]] = Object.entries(resource)
    const where = name === true ? 'the cluster' : `${kind} ${name}`
    return new Problem('not-allowed', `${principal} does not have the ${action} permission on ${where}`, {
      principal,
      action,
      resource,
    })
  }
}

const CHALLENGE = 'Bearer realm="naru"'

function tokenMissing(): Problem {
  const detail = 'This request requires an API key. Send it in the header Authorization: Bearer <key>.'
  return new Problem('token-missing', detail, {}, 'none', { 'www-authenticate': CHALLENGE })
}

export function tokenRefused(code: 'token-invalid' | 'token-expired', detail: string): Problem {
  const challenge = `${CHALLENGE}, error="invalid_token", error_description="${detail}"`
  return new Problem(code, detail, {}, 'none', { 'www-authenticate': challenge })
}
