// Authentication. This is the only code that reads credentials. It runs before routing on every transport, and turns
// the Authorization header into a `Caller` or an error.
//
// It uses this broker's metadata image, so a key change takes effect as soon as the image contains it. Long-lived
// connections are notified of each change and stop any activity that is no longer allowed.

import { randomBytes } from 'node:crypto'
import { ALL_GRANTS, mayOnTopic } from '../../core/access/index.ts'
import { isPlanted } from '../../core/base/index.ts'
import {
  ACCESS_LEVEL,
  type AccessImage,
  ADMIN_PRINCIPAL,
  ANONYMOUS,
  grantsOf,
  HOLDERS_LEVEL,
  type KeyImage,
} from '../../core/cluster/index.ts'
import type { Clock } from '../../core/ports/index.ts'
import { Problem } from '../wire/index.ts'
import { Caller, type Standing, tokenRefused } from './caller.ts'
import type { Marks, PassedRequest } from './mark.ts'
import { isSameHash, type KeyParts, keyPartsOf } from './key-text.ts'
import { LatestAccess } from './latest-access.ts'
import { textOfIdentity, type TokenIdentity, tokenIdentityIn } from './identity.ts'
import type { Tokens } from './tokens.ts'
import { claimedTicket, isSigned, type Ticket, ticketText } from './ticket.ts'

/** The parts of a broker that the authenticator depends on. */
export interface AccessSource {
  readonly image: { readonly access: AccessImage; readonly featureLevel: number }
  /** Sets the callback that runs whenever the access metadata changes. */
  set onAccess(told: () => void)
  /** Cluster membership. While the broker holds its lease, it is receiving metadata changes. */
  readonly member: {
    readonly hasLease: boolean
    /** Resolves when this broker has applied all metadata changes acknowledged before the call. */
    catchUp(): Promise<unknown>
  }
  nowMs(): number
}

/** Maximum number of callers cached by Authorization header. The cache is cleared when it is full. */
const KNOWN_MAX = 10_000
/** Number of watchers notified per event-loop tick. */
const TOLD_PER_TURN = 500
/** How often the broker's lease is checked while there are watchers. */
const LEASE_LOOK_MS = 250
/** Matches a JWT, which has three dot-separated parts. API keys contain no dots. */
const TOKEN = /^[\w-]+\.[\w-]+\.[\w-]+$/
/** Upper bound for an expiry timer, because timers overflow after a few weeks. */
const TIMER_MS_MAX = 24 * 60 * 60_000

export class Gate {
  readonly #source: AccessSource
  readonly #clock: Clock
  #adminKey: KeyParts | null
  readonly #marks: Marks | null
  readonly #anonymous: Caller
  readonly #known = new Map<string, Caller>()
  readonly #watching = new Set<() => void>()
  #isMindingLease = false
  readonly #latest: LatestAccess
  readonly #tokens: Tokens | null
  /** Signs tickets for JWT callers on a standalone broker that has no admin key file. */
  readonly #ticketKey = randomBytes(32).toString('hex')
  /** Incremented whenever the admin key file or the issuer file changes. */
  #trustEpoch = 0
  /** A caller without permissions, used if authentication was skipped or failed. */
  readonly nobody = Caller.fixed(ANONYMOUS, [], false)

  /**
   * `adminKey` comes from the admin key file. `marks` is null on a standalone broker. `tokens` is null if no JWT issuer
   * is configured.
   */
  constructor(
    source: AccessSource,
    clock: Clock,
    adminKey: KeyParts | null,
    marks: Marks | null = null,
    tokens: Tokens | null = null,
  ) {
    this.#marks = marks
    this.#tokens = tokens
    this.#source = source
    this.#clock = clock
    this.#adminKey = adminKey
    this.#anonymous = this.#caller(ANONYMOUS, ({ mode, anonymous }) => standing(mode, anonymous, null))
    this.#latest = new LatestAccess(clock, () => source.member.catchUp())
    source.onAccess = () => this.#tell([...this.#watching], 0)
  }

  /**
   * Waits for the latest access metadata. Call this before rejecting a request, because another broker may have just
   * granted the permission.
   */
  latest(): Promise<void> {
    return this.#latest.known()
  }

  /**
   * Whether an Authorization header is meant for something else, such as a proxy in front of an open cluster. A header
   * that looks like a key, or like a token of a configured issuer, is always checked.
   */
  ignores(authorization: string): boolean {
    if (!this.isOpen || this.#known.has(authorization)) return false
    if (/^bearer +naru_/i.test(authorization)) return false
    return this.#tokens === null || !TOKEN.test(tokenIn(authorization) ?? '')
  }

  /** Whether every request needs a credential, because access is required and anonymous callers have no grants. */
  get requiresCredentials(): boolean {
    const { mode, anonymous } = this.#source.image.access
    return mode === 'required' && anonymous.length === 0
  }

  get isOpen(): boolean {
    return this.#source.image.access.mode !== 'required'
  }

  /** Authenticates the value of an Authorization header against the local metadata and cache. */
  admit(authorization: string | undefined): Caller | Problem {
    if (authorization === undefined) return this.#anonymous
    const known = this.#known.get(authorization)
    if (known !== undefined) return known.standing.ended ?? known
    const caller = this.#read(authorization)
    if (caller instanceof Problem) return caller
    const { ended } = caller.standing
    if (ended !== null) return ended
    this.#remember(authorization, caller)
    return caller
  }

  /**
   * Verifies a JWT's signature and caches its caller, so that `authenticate` accepts it afterwards. Call this before
   * rejecting a credential. Returns null if the JWT is valid or the credential is not a JWT.
   */
  async prove(authorization: string): Promise<Problem | null> {
    const token = tokenIn(authorization)
    if (this.#tokens === null || token === null || !TOKEN.test(token)) return null
    if (this.#known.get(authorization)?.standing.ended === null) return null
    const identity = await this.#tokens.verify(token, this.#source.nowMs())
    if (identity instanceof Problem) return identity
    this.#remember(authorization, this.named(textOfIdentity(identity)))
    return null
  }

  /** Like `authenticate`, but also verifies new JWTs and retries with the latest metadata before rejecting. */
  async admitLate(authorization: string): Promise<Caller | Problem> {
    const unproven = await this.prove(authorization)
    if (unproven !== null) return unproven
    const admitted = this.admit(authorization)
    if (!(admitted instanceof Problem)) return admitted
    await this.latest()
    return this.admit(authorization)
  }

  /** Replaces the admin key after its file changed. The previous key becomes invalid immediately. */
  replaceAdminKey(key: KeyParts): void {
    this.#adminKey = key
    this.trustChanged()
  }

  /** Re-evaluates all callers after the admin key file or the issuer file changed. */
  trustChanged(): void {
    this.#trustEpoch++
    this.#tell([...this.#watching], 0)
  }

  #remember(authorization: string, caller: Caller): void {
    if (this.#known.size >= KNOWN_MAX) this.#known.clear()
    this.#known.set(authorization, caller)
  }

  /** Authenticates a ticket. The caller acts as the ticket's issuer, restricted to reading the ticket's topics. */
  admitTicket(text: string): Caller | Problem {
    const ticket = claimedTicket(text)
    if (ticket === null) return tokenRefused('token-invalid', 'The ticket is malformed')
    const caller = this.#holderOf(ticket, text)
    return caller.standing.ended ?? caller
  }

  /**
   * Uses the ticket text as the caller's identity, so that other brokers apply the same topic restriction to forwarded
   * requests.
   */
  #holderOf(ticket: Ticket, text: string): Caller {
    const principal = tokenIdentityIn(ticket.identity)?.principal ?? ticket.identity
    return this.#caller(principal, (access, nowMs) => this.#standingOfTicket(access, ticket, text, nowMs), text)
  }

  /** Issues a ticket on behalf of the caller for topics that it may read. */
  ticketOf({ identity }: Caller, topics: readonly string[], expiresAt: number): string {
    const [hash] = this.#hashesOf(this.#source.image.access, identity, this.#source.nowMs())
    return ticketText({ identity, topics, expiresAt }, hash)
  }

  #standingOfTicket(access: AccessImage, ticket: Ticket, text: string, nowMs: number): Standing {
    const { identity, topics } = ticket
    const issuer = this.#standingOf(access, identity, nowMs)
    if (issuer.ended !== null) return issuer
    if (ticket.expiresAt <= nowMs) return ended('token-expired', 'The ticket has expired')
    if (!this.#hashesOf(access, identity, nowMs).some((hash) => isSigned(text, hash))) {
      return ended(
        'token-invalid',
        'The ticket signature is invalid, or the key that created the ticket has been rotated',
      )
    }
    const readable = topics.filter((topic) => issuer.isFree || mayOnTopic(issuer.grants, 'read', topic))
    const expiresAt = Math.min(ticket.expiresAt, issuer.expiresAt ?? ticket.expiresAt)
    return {
      grants: [{ actions: ['read'], topics: readable }],
      isFree: false,
      expiresAt,
      ended: null,
      allowed: new WeakSet(),
    }
  }

  /**
   * Returns the hashes of a principal's valid secrets, newest first. Anonymous callers get an empty secret, because
   * forging it gains nothing.
   */
  #hashesOf({ keys }: AccessImage, principal: string, nowMs: number): readonly string[] {
    if (tokenIdentityIn(principal) !== null) return this.#marks?.ticketKeys ?? [this.#adminKey?.hash ?? this.#ticketKey]
    if (principal === ANONYMOUS) return ['']
    if (principal === ADMIN_PRINCIPAL) return this.#adminKey === null ? [] : [this.#adminKey.hash]
    const secrets = keys.get(principal.slice('key:'.length))?.secrets ?? []
    return secrets.filter(({ until }) => until === null || until > nowMs).map(({ hash }) => hash)
  }

  /** Authenticates a request that another broker forwarded, by its forwarding signature. */
  admitPassedOn(mark: string, request: PassedRequest): Caller | Problem {
    // Older brokers do not sign forwarded requests. At feature levels that allow such brokers, access is always open.
    if (this.#source.image.featureLevel < ACCESS_LEVEL) return this.#anonymous
    const identity = this.#marks?.identityOf(mark, request) ?? null
    if (identity === null)
      return new Problem(
        'not-allowed',
        'The request claims to be forwarded by a broker of this cluster, but its forwarding signature is invalid',
      )
    return this.named(identity)
  }

  /** Returns the caller for an already authenticated identity, which need not be connected to this broker. */
  named(identity: string): Caller {
    if (identity === ANONYMOUS) return this.#anonymous
    const ticket = claimedTicket(identity)
    if (ticket !== null) return this.#holderOf(ticket, identity)
    const principal = tokenIdentityIn(identity)?.principal ?? identity
    return this.#caller(principal, (access, nowMs) => this.#standingOf(access, identity, nowMs), identity)
  }

  #standingOf(access: AccessImage, identity: string, nowMs: number): Standing {
    const ofToken = tokenIdentityIn(identity)
    return ofToken === null ? standingOf(access, identity, nowMs) : this.#standingOfToken(access, ofToken, nowMs)
  }

  #standingOfToken({ mode }: AccessImage, identity: TokenIdentity, nowMs: number): Standing {
    const grants = this.#tokens?.grantsOf(identity) ?? null
    if (grants === null) return ended('token-invalid', 'The token was not issued by a trusted issuer')
    if (identity.expiresAt <= nowMs) return ended('token-expired', 'The token has expired')
    return standing(mode, grants, identity.expiresAt)
  }

  /** Returns the forwarding signature to send to another broker with this caller's request. */
  markOf({ identity }: Caller, request: PassedRequest): string {
    const isKnown = this.#source.image.featureLevel >= ACCESS_LEVEL
    return isKnown && this.#marks !== null ? this.#marks.markOf(identity, request) : 'true'
  }

  /**
   * Calls `onChange` whenever the caller's permissions may have changed, and returns a function that unsubscribes.
   * Every long-lived request is watched, so this also counts it against the caller's quota.
   */
  watch(caller: Caller, look: () => void): () => void {
    this.#watching.add(look)
    this.#mindLease()
    caller.allowance?.waits(1)
    let cancel = (): void => {}
    const arm = (): void => {
      const { expiresAt } = caller.standing
      if (expiresAt === null) return
      const waitMs = Math.min(Math.max(expiresAt - this.#source.nowMs(), 0), TIMER_MS_MAX)
      cancel = this.#clock.wakeAt(this.#clock.monotonic() + waitMs, () => {
        look()
        if (this.#watching.has(look) && caller.standing.ended === null) arm()
      })
    }
    arm()
    return () => {
      if (this.#watching.delete(look)) caller.allowance?.waits(-1)
      cancel()
    }
  }

  /**
   * Polls the broker's lease and notifies watchers when it expires, because the broker then no longer receives
   * revocations.
   */
  #mindLease(): void {
    if (this.#isMindingLease || this.#watching.size === 0) return
    this.#isMindingLease = true
    const { member } = this.#source
    const hadLease = member.hasLease
    this.#clock.wakeAt(this.#clock.monotonic() + LEASE_LOOK_MS, () => {
      this.#isMindingLease = false
      if (hadLease && !member.hasLease) this.#tell([...this.#watching], 0)
      this.#mindLease()
    })
  }

  #tell(looks: readonly (() => void)[], from: number): void {
    const next = from + TOLD_PER_TURN
    for (const look of looks.slice(from, next)) if (this.#watching.has(look)) look()
    if (next < looks.length) this.#clock.nextTurn(() => this.#tell(looks, next))
  }

  #read(authorization: string): Caller | Problem {
    const token = tokenIn(authorization)
    if (token === null)
      return tokenRefused('token-invalid', 'The Authorization header must have the form: Bearer <key>')
    if (TOKEN.test(token)) {
      return tokenRefused(
        'token-invalid',
        'This broker does not accept JWTs. To accept them, configure an issuer with --jwt-file.',
      )
    }
    const parts = keyPartsOf(token)
    if (parts === null)
      return tokenRefused('token-invalid', 'The API key is malformed. Check that it was copied completely.')
    if (this.#adminKey !== null && isSameHash(this.#adminKey.hash, parts.hash)) {
      return this.#caller(ADMIN_PRINCIPAL, ({ mode }) => {
        const isThere = this.#adminKey?.hash === parts.hash
        return isThere
          ? standing(mode, ALL_GRANTS, null)
          : ended('token-invalid', 'The API key is unknown or has been revoked')
      })
    }
    return this.#caller(`key:${parts.id}`, (access, nowMs) => standingOfKey(access, parts, nowMs))
  }

  /**
   * Creates a caller whose permissions are cached, and recomputed when the metadata changes or the credential expires.
   */
  #caller(
    principal: string,
    judge: (access: AccessImage, nowMs: number) => Standing,
    identity: string = principal,
  ): Caller {
    const source = this.#source
    let trustEpoch = this.#trustEpoch
    let judgedBy = source.image.access
    let judged = judge(judgedBy, source.nowMs())
    const judgeNow = (): Standing => {
      const { access } = source.image
      const { expiresAt } = judged
      const isOld = access !== judgedBy || trustEpoch !== this.#trustEpoch
      if (isOld || (expiresAt !== null && expiresAt <= source.nowMs())) {
        judgedBy = access
        trustEpoch = this.#trustEpoch
        judged = judge(access, source.nowMs())
      }
      // Two cases need no lease. The admin key is not in the metadata log, so the cluster cannot have revoked it. And
      // if no key exists, no client can have enabled authentication.
      const isOpen = judged.isFree && access.keys.size === 0 && this.#adminKey === null
      const isHeard = isOpen || principal === ADMIN_PRINCIPAL || source.member.hasLease
      return isHeard || (NARU_PLANTS && isPlanted('allow-without-lease')) ? judged : OUT_OF_CONTACT
    }
    const secrets = (): readonly string[] => {
      const { access, featureLevel } = source.image
      const isToldApart = principal !== ANONYMOUS && featureLevel >= HOLDERS_LEVEL
      return isToldApart ? this.#hashesOf(access, identity, source.nowMs()) : []
    }
    return new Caller({ principal, identity, secrets }, judgeNow)
  }
}

/** Extracts the credential from a `Bearer` header. Returns null for any other header. */
function tokenIn(authorization: string): string | null {
  return /^bearer +([!-~]+)$/i.exec(authorization)?.[1] ?? null
}

function standing(
  mode: AccessImage['mode'],
  grants: Standing['grants'],
  expiresAt: number | null,
  quota?: Standing['quota'],
): Standing {
  return { grants, isFree: mode !== 'required', expiresAt, ended: null, quota, allowed: new WeakSet() }
}

function standingOf(access: AccessImage, principal: string, nowMs: number): Standing {
  const grants = grantsOf(access, principal, nowMs)
  if (grants === null) return ended('token-invalid', 'The API key is unknown or has been revoked')
  const key = access.keys.get(principal.slice('key:'.length))
  return standing(access.mode, grants, key?.expiresAt ?? null, key?.quota)
}

function standingOfKey({ mode, keys }: AccessImage, { id, hash }: KeyParts, nowMs: number): Standing {
  const key = keys.get(id)
  const secret = key?.secrets.find((known) => isSameHash(known.hash, hash))
  if (key === undefined || secret === undefined)
    return ended('token-invalid', 'The API key is unknown or has been revoked')
  const expiresAt = earlier(key, secret.until)
  if (expiresAt !== null && expiresAt <= nowMs) return ended('token-expired', 'The API key has expired')
  return standing(mode, key.grants, expiresAt, key.quota)
}

/**
 * The permissions of a caller while the broker has no lease: none, because the key may have been revoked in the
 * meantime.
 */
const OUT_OF_CONTACT: Standing = {
  grants: [],
  isFree: false,
  expiresAt: null,
  allowed: new WeakSet(),
  ended: new Problem(
    'no-leader',
    'The broker has lost contact with the cluster and cannot verify permissions. Retry shortly or on another ' +
      'broker.',
  ),
}

function ended(code: 'token-invalid' | 'token-expired', detail: string): Standing {
  return { grants: [], isFree: false, expiresAt: null, ended: tokenRefused(code, detail), allowed: new WeakSet() }
}

/** Returns the earlier of the key's expiry and that of a rotated secret, or null if neither expires. */
function earlier({ expiresAt }: KeyImage, until: number | null): number | null {
  if (expiresAt === null || until === null) return expiresAt ?? until
  return Math.min(expiresAt, until)
}
