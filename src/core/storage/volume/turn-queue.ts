// A queue of logs in which the parent folders take turns, so that a topic with many partitions cannot delay the others.

import { folderOf } from './path-map.ts'

export class TurnQueue<Member extends { readonly folder: string }> {
  /** The members by parent folder, in the order of their turns. */
  readonly #byParent = new Map<string, Set<Member>>()

  get isEmpty(): boolean {
    return this.#byParent.size === 0
  }

  has(member: Member): boolean {
    return !this.isEmpty && this.#byParent.get(folderOf(member.folder))?.has(member) === true
  }

  /** Adds a member. One that is already queued keeps its place. */
  add(member: Member): void {
    this.#byParent.getOrInsertComputed(folderOf(member.folder), () => new Set()).add(member)
  }

  /** Moves at most `countMax` members to `target`, and returns their number. */
  moveTo(target: Set<Member>, countMax: number): number {
    let count = 0
    for (; count < countMax && !this.isEmpty; count++) {
      const [[parent, members]] = this.#byParent
      const [member] = members
      members.delete(member)
      target.add(member)
      this.#byParent.delete(parent)
      if (members.size > 0) this.#byParent.set(parent, members)
    }
    return count
  }
}
