// An immutable map with structural sharing, implemented as a hash array mapped trie with 32 children per node. An
// update copies one path of the trie and leaves earlier versions unchanged, so its cost barely depends on the map's
// size. Comparing two versions skips their shared subtrees.
//
// Iteration order depends only on the keys; it is neither sorted nor insertion order. Clients can choose keys that
// collide, so keys with equal hashes are stored in a list.

const BITS = 5
const MASK = 31

interface Leaf<Value> {
  readonly kind: 'leaf'
  readonly hash: number
  readonly key: string
  readonly value: Value
}

/** A node for keys that have the same hash. */
interface Collision<Value> {
  readonly kind: 'collision'
  readonly hash: number
  readonly leaves: readonly Leaf<Value>[]
}

/** An inner node. `bitmap` marks which of the 32 children exist, and `nodes` holds them in order. */
interface Branch<Value> {
  readonly kind: 'branch'
  readonly bitmap: number
  readonly nodes: readonly Node<Value>[]
}

type Node<Value> = Leaf<Value> | Collision<Value> | Branch<Value>

/** Counts the nodes that updates create and comparisons visit, so that tests can check how the cost scales. */
export interface PersistentMapOperationStats {
  nodes: number
}

export class PersistentMap<Value extends {} | null> {
  readonly size: number
  readonly #root: Node<Value> | null
  readonly #work: PersistentMapOperationStats | null

  private constructor(root: Node<Value> | null, size: number, work: PersistentMapOperationStats | null) {
    this.#root = root
    this.size = size
    this.#work = work
  }

  /** Creates an empty map. All versions derived from it share the `work` counter. */
  static empty<Value extends {} | null>(work: PersistentMapOperationStats | null = null): PersistentMap<Value> {
    return new PersistentMap<Value>(null, 0, work)
  }

  get(key: string): Value | undefined {
    return this.#root === null ? undefined : lookUp(this.#root, hashOf(key), key, 0)
  }

  has(key: string): boolean {
    return this.get(key) !== undefined
  }

  /** Returns a new version in which `key` maps to `value`. */
  with(key: string, value: Value): PersistentMap<Value> {
    const leaf: Leaf<Value> = { kind: 'leaf', hash: hashOf(key), key, value }
    const isNew = !this.has(key)
    const root = this.#root === null ? leaf : withLeaf(this.#root, leaf, 0, this.#work)
    return new PersistentMap(root, isNew ? this.size + 1 : this.size, this.#work)
  }

  /** Returns a version without `key`, or this version if the key is absent. */
  without(key: string): PersistentMap<Value> {
    if (this.#root === null || !this.has(key)) return this
    return new PersistentMap(withoutKey(this.#root, hashOf(key), key, 0, this.#work), this.size - 1, this.#work)
  }

  *values(): Generator<Value> {
    if (this.#root !== null) for (const leaf of leavesOf(this.#root)) yield leaf.value
  }

  *keys(): Generator<string> {
    if (this.#root !== null) for (const leaf of leavesOf(this.#root)) yield leaf.key
  }

  /**
   * Calls `visit` for each key that was added, removed or changed (by identity) since `before`. A missing value is
   * passed as undefined.
   */
  forEachDifference(before: PersistentMap<Value>, visit: DiffVisitor<Value>): void {
    compare(this.#root, before.#root, 0, visit, this.#work)
  }
}

type DiffVisitor<Value> = (key: string, now: Value | undefined, before: Value | undefined) => void

function lookUp<Value>(from: Node<Value>, hash: number, key: string, fromShift: number): Value | undefined {
  let node = from
  for (let shift = fromShift; node.kind === 'branch'; shift += BITS) {
    const bit = 1 << ((hash >>> shift) & MASK)
    if ((node.bitmap & bit) === 0) return undefined
    node = node.nodes[indexOf(node.bitmap, bit)]
  }
  if (node.kind === 'leaf') return node.key === key ? node.value : undefined
  for (const leaf of node.leaves) if (leaf.key === key) return leaf.value
  return undefined
}

function withLeaf<Value>(
  node: Node<Value>,
  leaf: Leaf<Value>,
  shift: number,
  work: PersistentMapOperationStats | null,
): Node<Value> {
  if (work !== null) work.nodes++
  if (node.kind === 'branch') {
    const bit = 1 << ((leaf.hash >>> shift) & MASK)
    const at = indexOf(node.bitmap, bit)
    if ((node.bitmap & bit) === 0) {
      return { kind: 'branch', bitmap: node.bitmap | bit, nodes: node.nodes.toSpliced(at, 0, leaf) }
    }
    return { ...node, nodes: node.nodes.with(at, withLeaf(node.nodes[at], leaf, shift + BITS, work)) }
  }
  if (node.hash !== leaf.hash) {
    const one = 1 << ((node.hash >>> shift) & MASK)
    const branch: Branch<Value> = { kind: 'branch', bitmap: one, nodes: [node] }
    return withLeaf(branch, leaf, shift, work)
  }
  if (node.kind === 'leaf') {
    return node.key === leaf.key ? leaf : { kind: 'collision', hash: node.hash, leaves: [node, leaf] }
  }
  const others = node.leaves.filter((other) => other.key !== leaf.key)
  return { ...node, leaves: [...others, leaf] }
}

/**
 * Removes `key`, which must exist. Returns null if the node becomes empty. A branch that is left with a single leaf
 * collapses into that leaf.
 */
function withoutKey<Value>(
  node: Node<Value>,
  hash: number,
  key: string,
  shift: number,
  work: PersistentMapOperationStats | null,
): Node<Value> | null {
  if (work !== null) work.nodes++
  if (node.kind === 'leaf') return null
  if (node.kind === 'collision') {
    const leaves = node.leaves.filter((leaf) => leaf.key !== key)
    return leaves.length === 1 ? leaves[0] : { ...node, leaves }
  }
  const bit = 1 << ((hash >>> shift) & MASK)
  const at = indexOf(node.bitmap, bit)
  const left = withoutKey(node.nodes[at], hash, key, shift + BITS, work)
  const nodes = left === null ? node.nodes.toSpliced(at, 1) : node.nodes.with(at, left)
  if (nodes.length === 0) return null
  if (nodes.length === 1 && nodes[0].kind !== 'branch') return nodes[0]
  return { kind: 'branch', bitmap: left === null ? node.bitmap & ~bit : node.bitmap, nodes }
}

function* leavesOf<Value>(root: Node<Value>): Generator<Leaf<Value>> {
  // Uses an explicit stack, because recursive generators would pass each leaf through every level.
  const left: Node<Value>[] = [root]
  for (let node = left.pop(); node !== undefined; node = left.pop()) {
    if (node.kind === 'leaf') yield node
    else if (node.kind === 'branch') for (let i = node.nodes.length - 1; i >= 0; i--) left.push(node.nodes[i])
    else yield* node.leaves
  }
}

function compare<Value>(
  now: Node<Value> | null,
  before: Node<Value> | null,
  shift: number,
  visit: DiffVisitor<Value>,
  work: PersistentMapOperationStats | null,
): void {
  if (now === before) return
  if (work !== null) work.nodes++
  if (now?.kind === 'branch' && before?.kind === 'branch') {
    for (let bits = now.bitmap | before.bitmap; bits !== 0; bits &= bits - 1) {
      const bit = bits & -bits
      compare(childOf(now, bit), childOf(before, bit), shift + BITS, visit, work)
    }
    return
  }
  // At least one side is not a branch and so has few keys. Compare key by key.
  for (const { hash, key, value } of now === null ? [] : leavesOf(now)) {
    const known = before === null ? undefined : lookUp(before, hash, key, shift)
    if (known !== value) visit(key, value, known)
  }
  for (const { hash, key, value } of before === null ? [] : leavesOf(before)) {
    if (now === null || lookUp(now, hash, key, shift) === undefined) visit(key, undefined, value)
  }
}

function childOf<Value>({ bitmap, nodes }: Branch<Value>, bit: number): Node<Value> | null {
  return (bitmap & bit) === 0 ? null : nodes[indexOf(bitmap, bit)]
}

/** Returns the index in `nodes` of the child for `bit`, which is the number of lower bits set in `bitmap`. */
function indexOf(bitmap: number, bit: number): number {
  let bits = bitmap & (bit - 1)
  bits -= (bits >>> 1) & 0x5555_5555
  bits = (bits & 0x3333_3333) + ((bits >>> 2) & 0x3333_3333)
  return Math.imul((bits + (bits >>> 4)) & 0x0f0f_0f0f, 0x0101_0101) >>> 24
}

/** Hashes the UTF-16 code units with FNV-1a, then mixes the result, because the trie consumes the low bits first. */
function hashOf(key: string): number {
  let hash = 0x811c_9dc5
  for (let i = 0; i < key.length; i++) hash = Math.imul(hash ^ key.charCodeAt(i), 0x0100_0193)
  hash = Math.imul(hash ^ (hash >>> 16), 0x85eb_ca6b)
  return (hash ^ (hash >>> 13)) | 0
}
