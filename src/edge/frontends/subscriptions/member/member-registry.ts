// Maps group member names to their sockets. If a socket joins under a name that is already in use, it replaces the
// previous socket. The previous socket then has no effect on the group, even if it sends a leave request.

/** The part of a group member that the registry needs. */
export interface RegisteredMember {
  readonly group: string
  readonly member: string
  readonly isOpen: boolean
  /** Called when another socket has taken over the member's name. */
  replaced(): void
}

export class SocketMemberRegistry {
  readonly #byName = new Map<string, RegisteredMember>()

  /** Number of sockets that are group members or are joining. */
  get count(): number {
    return this.#byName.size
  }

  /**
   * Registers a socket's group member and returns the member that previously had its name, or null. Call this before
   * joining the group. Otherwise the previous socket could close during the join and send a leave under the same name,
   * which would remove the new member.
   */
  add(member: RegisteredMember): RegisteredMember | null {
    const name = memberKey(member)
    const earlier = this.#byName.get(name) ?? null
    this.#byName.set(name, member)
    return earlier
  }

  /**
   * Undoes `add` after a failed join. Restores the member that previously had the name, if its socket is still open.
   */
  restorePrevious(member: RegisteredMember, earlier: RegisteredMember | null): void {
    if (this.delete(member) && earlier?.isOpen === true) this.#byName.set(memberKey(earlier), earlier)
  }

  /** Unregisters a member. Returns false if another socket now holds its name. */
  delete(member: RegisteredMember): boolean {
    const name = memberKey(member)
    return this.#byName.get(name) === member && this.#byName.delete(name)
  }
}

function memberKey({ group, member }: RegisteredMember): string {
  return `${group}/${member}`
}
