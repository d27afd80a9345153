// The house's floors: which room may enter which. This table is the architecture; think before adding to it.
//
// A room imports from rooms it lists, through their door (`index.ts`; a room of one file is its own door), and packages it lists.
// A list may only name lower floors, so there are no cycles and rooms on one floor do not know each other.
//
// Inside a room files may not import each other in a circle, types included.
//
//   bun scripts/floors.ts            fails on an import outside the table or on a cycle
//   bun scripts/floors.ts --print    draws the floors        --write   writes them, and the rooms with their imports, into src/README.md

import { Glob } from 'bun'
import { join, posix } from 'node:path'

interface Room {
  /** One line for a newcomer; src/README.md shows it beside what the room may import. */
  holds: string
  enters: readonly string[]
  packages?: readonly string[]
}
type Floor = Readonly<Record<string, Room>>

const GROUND = ['core/base', 'core/ports']
/** What a replicated machine needs: the runtime it runs in, and words. */
const MACHINE = ['core/machine', 'core/record', ...GROUND]

/** The HTTP calls that are generated from openapi.json: outside of src, and entered like a package. */
const GENERATED = 'openapi/client'

/** From the ground up. */
const FLOORS: readonly Floor[] = [
  {
    'core/base': {
      holds: 'small nouns used everywhere: bytes, varints, ids, limits, queues, timing wheel, budget, assert',
      enters: [],
    },
    'core/ports': {
      holds: 'interfaces to what a platform gives: disk, archive, clock, randomness, codec, peers, metrics',
      enters: [],
    },
  },
  {
    'core/access': {
      holds: 'grants: which actions on which topics, groups and the cluster they allow',
      enters: ['core/base'],
    },
    'core/record': {
      holds: 'the bytes of records and batches: built, validated, filtered, inflated; which partition a key belongs to',
      enters: GROUND,
    },
    'core/volume': {
      holds: 'a data folder: identity, free space, group commit (many appends share a sync), the write-ahead journal',
      enters: GROUND,
    },
  },
  {
    'core/log': {
      holds: 'the segmented log of one partition: append, read, recover, compact, retain',
      enters: ['core/volume', 'core/record', ...GROUND],
    },
    'core/machine': {
      holds: 'the runtime of replicated state machines: decide, append, apply, snapshot',
      enters: ['core/record', ...GROUND],
    },
    'core/raft': {
      holds: 'the raft state machine and its driver; storage and transport are handed to it',
      enters: ['core/record', ...GROUND],
    },
  },
  {
    'core/quorum': {
      holds: "raft's log, snapshots and votes as files, for the metadata",
      enters: ['core/log', 'core/machine', 'core/raft', 'core/volume', 'core/record', ...GROUND],
    },
    'core/cluster': {
      holds:
        'the metadata as a machine: topics, brokers, placement, producer ids, feature level, keys; the image all brokers read',
      enters: ['core/access', ...MACHINE],
    },
    'core/partition': {
      holds: 'one replica of one partition: its log, producers, idempotency keys, high watermark',
      enters: ['core/log', 'core/volume', 'core/record', ...GROUND],
    },
    'core/group': {
      holds: 'consumer groups as a machine: members, who reads which partition, committed offsets',
      enters: MACHINE,
    },
    'core/queue': {
      holds: 'queues as a machine: which records are handed out, to be tried again, dead or done',
      enters: MACHINE,
    },
    'core/archive': {
      holds: 'what is archived of logs, as a machine; the form of archived objects',
      enters: MACHINE,
    },
    'core/schedule': {
      holds: 'records that are delivered later, as a machine: when each is due, what is on its way to its partition',
      enters: MACHINE,
    },
    'core/transaction': {
      holds: 'transactions as a machine: begun, joined by partitions and groups, decided once',
      enters: MACHINE,
    },
  },
  {
    'core/control': {
      holds:
        'this broker in its cluster: the metadata image, commands forwarded to the controller, registration, voters',
      enters: [
        'core/quorum',
        'core/cluster',
        'core/access',
        'core/machine',
        'core/raft',
        'core/log',
        'core/volume',
        ...GROUND,
      ],
    },
  },
  {
    'core/broker': {
      holds:
        'where these meet: produce, fetch, replicas, places (here or at another broker), coordinators, groups, queues',
      enters: [
        'core/control',
        'core/cluster',
        'core/partition',
        'core/group',
        'core/queue',
        'core/transaction',
        'core/archive',
        'core/schedule',
        'core/machine',
        'core/raft',
        'core/log',
        'core/volume',
        'core/record',
        ...GROUND,
      ],
    },
  },
  {
    'edge/config': {
      holds: 'every setting of `naru serve`: flag, variable, unit, default, bounds',
      enters: ['core/base', 'core/cluster'],
      packages: ['zod'],
    },
    'edge/host': {
      holds: 'the ports on Bun: disk, clock, codec; the lock of the data folder, log events',
      enters: GROUND,
      packages: ['bun', 'node', 'croner'],
    },
    'edge/wire': {
      holds: 'the JSON of the API: shapes, problems, cursors, bodies in, records out',
      enters: [
        'core/broker',
        'core/cluster',
        'core/access',
        'core/group',
        'core/queue',
        'core/schedule',
        'core/record',
        ...GROUND,
      ],
      packages: ['node', 'zod', '@hono/zod-openapi'],
    },
    client: {
      holds: 'naru-client: producer and consumer, in browsers too',
      enters: ['core/record', ...GROUND],
      packages: [GENERATED],
    },
    'edge/console': {
      holds:
        'the pages at `/` and `/docs`; `page/` is for a browser, and knows the broker by the types of its API alone',
      enters: [],
      packages: [
        'bun',
        'node',
        'swagger-ui-dist',
        GENERATED,
        'preact',
        '@preact/signals',
        '@tanstack/virtual-core',
        'uplot',
        'minisearch',
      ],
    },
  },
  {
    'edge/auth': {
      holds: 'who makes a request, and what that one may do: keys, tokens, the gate before every transport',
      enters: ['edge/wire', 'edge/host', 'core/access', 'core/cluster', ...GROUND],
      packages: ['bun', 'node', 'jose', 'zod'],
    },
  },
  {
    'edge/http': {
      holds: 'the API over HTTP: route table, bodies, produce, fetch, requests passed on to a leader, OpenAPI',
      enters: [
        'edge/auth',
        'edge/wire',
        'edge/config',
        'edge/console',
        'core/broker',
        'core/control',
        'core/cluster',
        'core/access',
        'core/group',
        'core/queue',
        'core/record',
        ...GROUND,
      ],
      packages: ['bun', 'node', 'hono', 'zod', '@hono/zod-openapi', 'negotiator', 'content-type'],
    },
    'edge/push': {
      holds: 'records pushed over WebSocket and event streams',
      enters: ['edge/auth', 'edge/wire', 'core/broker', 'core/group', 'core/queue', 'core/record', ...GROUND],
      packages: ['bun'],
    },
    'edge/peer': {
      holds: 'links between brokers, trust between them',
      enters: ['edge/host', ...GROUND],
      packages: ['bun', 'node', 'zod'],
    },
    'edge/metrics': {
      holds: 'the catalogue of metrics and the page `/metrics`',
      enters: ['core/broker', 'core/cluster', ...GROUND],
      packages: ['bun', 'node', 'prom-client'],
    },
  },
  {
    'edge/node': {
      holds: 'a broker put together, started and stopped',
      enters: [
        'edge/auth',
        'edge/http',
        'edge/push',
        'edge/peer',
        'edge/metrics',
        'edge/wire',
        'edge/config',
        'edge/host',
        'core/broker',
        'core/control',
        'core/quorum',
        'core/cluster',
        'core/log',
        'core/volume',
        ...GROUND,
      ],
      packages: ['bun', 'node'],
    },
  },
  {
    'edge/cli': {
      holds: 'the commands of the executable',
      enters: ['client', 'edge/node', 'edge/auth', 'edge/wire', 'edge/config', 'edge/host', 'core/record', ...GROUND],
      packages: ['bun', 'node', 'commander'],
    },
  },
  { main: { holds: '`src/main.ts`, where the process begins', enters: ['edge/cli'], packages: ['node'] } },
]

/** Rooms of `core` see no platform; the line is drawn under the first floor that is not core's. */
const PLATFORM_LINE = '═'.repeat(15)

/** The files of each circle that is known and not yet mended. Entries only ever leave, and must when their circle is gone. */
const KNOWN_CIRCLES: readonly string[] = []

export interface Breach {
  path: string
  problem: string
}

const ROOMS = new Map(FLOORS.flatMap((floor) => Object.entries(floor)))

/** Faults of the table itself: a room that enters its own floor or one above. */
export function tableFaults(floors: readonly Readonly<Record<string, Pick<Room, 'enters'>>>[] = FLOORS): string[] {
  const below = new Set<string>()
  const faults: string[] = []
  for (const floor of floors) {
    for (const [room, { enters }] of Object.entries(floor))
      for (const other of enters)
        if (!below.has(other)) faults.push(`${room} may not list ${other}: it is no lower floor`)
    for (const room of Object.keys(floor)) below.add(room)
  }
  return faults
}

/** Breaches of one source file. `path` is below src, `/`-separated. */
export function breachesOf(path: string, source: string): Breach[] {
  const room = roomOf(path)
  if (room === undefined) return [{ path, problem: 'lies in no room of the table in scripts/floors.ts' }]
  const problems = importsOf(source).map((imported) => problemOf(path, room, imported))
  return problems.filter((problem) => problem !== null).map((problem) => ({ path, problem }))
}

/** Files below `src` by path, with their text. */
export type Tree = ReadonlyMap<string, string>

/**
 * Groups of files that import each other in a circle, types included: each is its paths in order, joined by spaces. A table of floors
 * keeps rooms apart, so a circle always lies within one room.
 */
export function circlesOf(tree: Tree): string[] {
  const targets = new Map([...tree].map(([path, source]) => [path, targetsOf(path, source, tree)]))
  const reached = new Map([...tree.keys()].map((path) => [path, reachedFrom(path, targets)]))
  const circles = [...reached].flatMap(([path, others]) => {
    if (!others.has(path)) return []
    return [
      [...others]
        .filter((other) => reached.get(other)?.has(path) === true)
        .sort()
        .join(' '),
    ]
  })
  return [...new Set(circles)].sort()
}

/** All files that the imports of `path` lead to; `path` itself only where they lead back. */
function reachedFrom(path: string, targets: ReadonlyMap<string, readonly string[]>): Set<string> {
  const reached = new Set<string>()
  const open = [path]
  for (let at = open.pop(); at !== undefined; at = open.pop()) {
    for (const target of targets.get(at) ?? []) {
      if (reached.has(target)) continue
      reached.add(target)
      open.push(target)
    }
  }
  return reached
}

function targetsOf(path: string, source: string, tree: Tree): string[] {
  const imports = importsOf(source).filter((imported) => imported.startsWith('.'))
  return imports.map((imported) => posix.join(posix.dirname(path), imported)).filter((target) => tree.has(target))
}

/** What is wrong with a tree beside imports outside the table. */
export function treeFaults(tree: Tree, knownCircles: readonly string[] = KNOWN_CIRCLES): string[] {
  const circles = circlesOf(tree)
  const isPartOf = (circle: string, known: string): boolean => {
    const files = known.split(' ')
    return circle.split(' ').every((file) => files.includes(file))
  }
  const found = circles.filter((circle) => !knownCircles.some((known) => isPartOf(circle, known)))
  const mended = knownCircles.filter((known) => !circles.some((circle) => isPartOf(circle, known)))
  return [
    ...found.map((circle) => `these files import each other in a circle: ${circle}`),
    ...mended.map((circle) => `take this circle, which is mended, from KNOWN_CIRCLES: ${circle}`),
  ]
}

export function drawing(): string {
  const names = FLOORS.map((floor) => Object.keys(floor).join('  '))
  const line = names.findIndex((name) => name.startsWith('edge/'))
  const drawn = names.map((name, i) => `${String(i).padStart(2)}  ${name}`)
  drawn.splice(line, 0, `${PLATFORM_LINE} platform line ${PLATFORM_LINE}`)
  return drawn.reverse().join('\n')
}

/** Every room with what it holds and all that it may import, as a table of src/README.md. */
export function roomTable(): string {
  const rows = FLOORS.flatMap((floor) => Object.entries(floor)).map(
    ([name, room]) => `| \`${name}\` | ${room.holds} | ${importsText(room)} |`,
  )
  return ['| room | what it holds | may import, and nothing else |', '|---|---|---|', ...rows].join('\n')
}

/** `edge/` wire, host · `core/` base · packages: rooms by their house, then packages. */
function importsText({ enters, packages = [] }: Room): string {
  const inside = (house: string): string[] => enters.filter((other) => other.startsWith(`${house}/`))
  const houses = ['edge', 'core'].map((house) => {
    const names = inside(house).map((other) => other.slice(house.length + 1))
    return names.length === 0 ? '' : `\`${house}/\` ${names.join(', ')}`
  })
  const alone = enters.filter((other) => !other.includes('/')).map((other) => `\`${other}\``)
  const named = packages.length === 0 ? '' : `packages: ${packages.join(', ')}`
  const parts = [...alone, ...houses, named].filter((part) => part !== '')
  return parts.length === 0 ? 'nothing' : parts.join(' · ')
}

function problemOf(path: string, room: string, imported: string): string | null {
  const { enters, packages = [] } = ROOMS.get(room)!
  if (!imported.startsWith('.')) {
    const name = packageOf(imported)
    return packages.includes(name) ? null : `imports ${imported}: ${room} may not use ${name}`
  }
  const target = posix.join(posix.dirname(path), imported)
  const other = roomOf(target)
  if (other === room) return null
  if (other === undefined) return isOutside(target, packages) ? null : `imports ${imported}, outside every room`
  if (!enters.includes(other)) return `imports ${imported}: ${room} may not enter ${other}`
  return isDoor(target, other) ? null : `imports ${imported}: enter ${other} by its door, index.ts`
}

function isOutside(target: string, packages: readonly string[]): boolean {
  return target === '../package.json' || (packages.includes(GENERATED) && target.startsWith(`../${GENERATED}/`))
}

function isDoor(target: string, room: string): boolean {
  return target === `${room}/index.ts` || target === `${room}.ts`
}

function roomOf(path: string): string | undefined {
  const parts = path.replace(/\.tsx?$/, '').split('/')
  return [parts.slice(0, 2).join('/'), parts[0]].find((name) => ROOMS.has(name))
}

function packageOf(imported: string): string {
  if (imported.startsWith('node:')) return 'node'
  if (imported === 'bun' || imported.startsWith('bun:')) return 'bun'
  return imported
    .split('/')
    .slice(0, imported.startsWith('@') ? 2 : 1)
    .join('/')
}

/** Types count too, which Bun's own import scanner drops; the formatter makes every import look alike. */
function importsOf(source: string): string[] {
  const code = source.replace(/^\s*(\/\/|\*|\/\*).*$/gm, '')
  return [...code.matchAll(/\bfrom '([^']+)'|\bimport\(\s*'([^']+)'|^import '([^']+)'/gm)].map(
    (match) => match[1] ?? match[2] ?? match[3],
  )
}

/** src/README.md with what this table says between its marks. */
export function drawnInto(readme: string): string {
  return between('rooms', roomTable(), between('floors', `\`\`\`\n${drawing()}\n\`\`\``, readme))
}

function between(mark: string, text: string, readme: string): string {
  const marked = new RegExp(`(<!-- ${mark} -->\\n)[\\s\\S]*?(\\n<!-- /${mark} -->)`)
  return readme.replace(marked, (_, before: string, after: string) => before + text + after)
}

async function treeOf(src: string): Promise<Tree> {
  const paths = [...new Glob('**/*.{ts,tsx}').scanSync(src)].map((path) => path.replaceAll('\\', '/')).sort()
  const sources = paths.filter((path) => !path.endsWith('.d.ts'))
  return new Map(
    await Promise.all(sources.map(async (path) => [path, await Bun.file(join(src, path)).text()] as const)),
  )
}

if (import.meta.main) {
  const root = join(import.meta.dir, '..')
  if (process.argv.includes('--print')) console.log(drawing())
  else if (process.argv.includes('--write')) {
    const readme = join(root, 'src/README.md')
    await Bun.write(readme, drawnInto(await Bun.file(readme).text()))
  } else {
    const tree = await treeOf(join(root, 'src'))
    const breaches = [...tree].flatMap(([path, source]) => breachesOf(path, source))
    const faults = [...tableFaults(), ...treeFaults(tree)]
    for (const { path, problem } of breaches) console.error(`src/${path} ${problem}`)
    for (const fault of faults) console.error(`scripts/floors.ts: ${fault}`)
    if (breaches.length + faults.length > 0) process.exit(1)
  }
}
