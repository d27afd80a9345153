// The result of admission. A permit remembers the rows of the catalogue that a request was admitted to, and is valid for
// as long as its holder has every permission of those rows. A request that waits or streams holds its permit.

import type { AuthenticatedCaller, RequestAuthenticator } from '../../auth/index.ts'
import type { Problem } from '../../wire/index.ts'
import { authorize, type Target } from './admission.ts'
import type { OperationRule } from './rule.ts'

/** A request or a connection. If a connection presents a new credential, its permits follow that one. */
interface Holder {
  readonly caller: AuthenticatedCaller
}

interface Claim {
  readonly rule: OperationRule
  readonly target: Target
}

export interface HoldOptions {
  /** Ends the wait when the client disconnects. */
  readonly signal?: AbortSignal
  /** False if the wait does not count against the caller's `waiting` quota. */
  readonly isCounted?: boolean
}

export class Permit {
  readonly #gate: RequestAuthenticator
  readonly #holder: Holder
  readonly #claims: Claim[]

  constructor(gate: RequestAuthenticator, holder: Holder, claims: Claim[] = []) {
    this.#gate = gate
    this.#holder = holder
    this.#claims = claims
  }

  get caller(): AuthenticatedCaller {
    return this.#holder.caller
  }

  /** True until an operation has been admitted. */
  get isEmpty(): boolean {
    return this.#claims.length === 0
  }

  /** Adds an operation to the permit, or returns the permission that is missing for it. */
  admit(rule: OperationRule, target: Target): Problem | null {
    const denied = authorize(this.caller, rule, target)
    if (denied === null) this.#claims.push({ rule, target })
    return denied
  }

  /** Why the permit has ended, or null while it is valid. Read it between a wait and a delivery. */
  get denial(): Problem | null {
    const { caller } = this
    let denied = caller.permissions.ended
    for (const { rule, target } of this.#claims) denied ??= authorize(caller, rule, target)
    return denied
  }

  /** Calls `end` when the permit ends, and at once if it has ended already. Returns a function that ends the hold. */
  hold(end: () => void, { signal, isCounted = true }: HoldOptions = {}): () => void {
    const check = (): void => {
      if (signal?.aborted === true || this.denial !== null) end()
    }
    const unwatch = this.#gate.watch(isCounted ? this.caller : this.caller.withQuota(null), check)
    signal?.addEventListener('abort', check)
    check()
    return () => {
      unwatch()
      signal?.removeEventListener('abort', check)
    }
  }
}
