// Preloaded into a broker to count the entries of its arrays, maps and sets. On SIGUSR2, it writes the counts to the
// file `$CENSUS_FOLDER/<pid>`. Each collection counts towards the nearest class field or module variable that holds it.

import { renameSync, writeFileSync } from 'node:fs'

/** The classes that hold entries on behalf of their owner. */
const CONTAINERS = new Set([
  'Array',
  'Map',
  'Set',
  'Deque',
  'PersistentMap',
  'Object',
  'Function',
  'JSLexicalEnvironment',
])

// A heap snapshot omits the entries of maps and sets. Track them all, so that the census can copy them into arrays.
const censusTracked = []
for (const name of ['Map', 'Set']) {
  globalThis[name] = new Proxy(globalThis[name], {
    construct(...parameters) {
      const collection = Reflect.construct(...parameters)
      censusTracked.push(new WeakRef(collection))
      return collection
    },
  })
}

function takeSnapshot() {
  Bun.gc(true)
  const collections = censusTracked.map((reference) => reference.deref()).filter(Boolean)
  // `Object` boxes numbers, which have no node in a snapshot.
  for (const collection of collections) collection.census = Array.from(collection.values(), Object)
  collections.length = 0
  const snapshot = Bun.generateHeapSnapshot()
  for (const reference of censusTracked) delete reference.deref()?.census
  return snapshot
}

function countEntries({ nodes, edges, nodeClassNames, edgeTypes, edgeNames }) {
  const classes = []
  const outgoing = []
  for (let i = 0; i < nodes.length; i += 4) classes[nodes[i]] = nodeClassNames[nodes[i + 2]]
  for (let i = 0; i < edges.length; i += 4) (outgoing[edges[i]] ??= []).push(i)
  const counts = {}
  const owners = ['root']
  const queue = [0]
  for (const id of queue) {
    for (const i of outgoing[id] ?? []) {
      const [target, type] = [edges[i + 1], edgeTypes[edges[i + 2]]]
      const field = type === 'Property' || type === 'Variable' ? edgeNames[edges[i + 3]] : null
      if (classes[target] === 'WeakRef') continue
      if (type === 'Index' && classes[id] === 'Array') counts[owners[id]] = (counts[owners[id]] ?? 0) + 1
      if (owners[target] !== undefined) continue
      // The cluster image keeps all metadata in the fields of one plain object.
      if (owners[id] === 'ClusterImage.#parts') owners[target] = `ClusterImage.${field}`
      else owners[target] = field === null || CONTAINERS.has(classes[id]) ? owners[id] : `${classes[id]}.${field}`
      queue.push(target)
    }
  }
  return counts
}

process.on('SIGUSR2', () => {
  const file = `${process.env.CENSUS_FOLDER}/${process.pid}`
  writeFileSync(`${file}.new`, JSON.stringify(countEntries(takeSnapshot())))
  renameSync(`${file}.new`, file)
})
