// Decides which test files each tier of `scripts/test` runs.

/** The tiers, from the smallest to the largest. Each tier includes the ones before it. */
const TIERS = ['quick', 'default', 'full'] as const
export type Tier = (typeof TIERS)[number]

/** The parts of a tier that can run separately. */
export const PARTS = ['static', 'unit', 'cluster', 'other', 'openapi'] as const
export type Part = (typeof PARTS)[number]

/** The unit tests that every tier runs, by purpose. The patterns are relative to `test`, and omit `.test.ts`. */
export const ESSENTIAL_TESTS: Readonly<Record<string, readonly string[]>> = {
  'guards against losing data': ['**/guards/*', '**/*guards', 'core/services/backup/**/*', 'edge/operations/changes'],
  'access control': ['edge/auth/**/*', 'edge/**/{auth*,access,address-policy,encryption,permits,*signatures,ticket-*}'],
  'settling jobs': ['core/services/queues/{queues,redelivery,dead-letters,returning-jobs,settle-*,*cancel*,*lease*}'],
  'storing and replicating records': [
    'core/storage/**/*',
    'core/data/{contracts,forwarding,produce,replicas,replication}/**/*',
  ],
  'consensus and replicated state': [
    'core/cluster/**/*',
    '**/machine/*',
    'core/services/{coordinator,topics,transactions}/*',
  ],
  'reading records': [
    'core/data/fetch/{fetch,cursor-*,transactional-*}',
    '**/groups/groups',
    '**/subscriptions/subscribe',
  ],
  'data structures and formats': [
    'core/foundation/**/*',
    'edge/{wire,http,console}/**/*',
    'edge/config',
    '**/kafka/conversion',
  ],
  'the test tools': ['{test-tiers,mutation}'],
}

/** These tests search many inputs, crash points or interleavings, or test large sizes. Only the full tier runs them. */
export const SEARCH_TESTS: readonly string[] = [
  '**/*{crash,fuzz,histories,large,model,random,reference,search}',
  'core/cluster/membership/quorum-recovery',
  'core/data/replicas/deletion',
  'core/services/groups/machine/rejected-commands',
  'core/storage/log/{flipped-bits,recovery}',
]

/** No tier runs these slow tests, because a suite of the release gate runs them with more cases. */
export const GATE_TESTS: readonly string[] = ['compat/rolling-upgrade', 'sim/cluster/fault-pairs']

export function isInTier(tier: Tier, file: string): boolean {
  return !matchesAny(file, GATE_TESTS) && TIERS.indexOf(findSmallestTier(file)) <= TIERS.indexOf(tier)
}

function findSmallestTier(file: string): Tier {
  if (file.endsWith('/smoke.test.ts')) return 'default'
  if (isSimulation(file) || needsExecutable(file) || matchesAny(file, SEARCH_TESTS)) return 'full'
  return matchesAny(file, Object.values(ESSENTIAL_TESTS).flat()) ? 'quick' : 'full'
}

export function matchesAny(file: string, patterns: readonly string[]): boolean {
  return patterns.some((pattern) => new Bun.Glob(`test/${pattern}.test.ts`).match(file))
}

export function isSimulation(file: string): boolean {
  return file.startsWith('test/sim/')
}

/** Returns true for the unit tests that use a simulated clock, disk and network. */
export function usesVirtualHost(file: string): boolean {
  return /^test\/(core|edge\/(wire|frontends\/(kafka|subscriptions)))\//.test(file)
}

export function needsExecutable(file: string): boolean {
  return /^test\/(client|client-python|compat|conformance|e2e)\//.test(file)
}

/**
 * Returns the test files for a path relative to the repository. A path in `test` selects the files under it. A path in
 * `src` selects those of the nearest folder that `test` mirrors.
 */
export function selectByPath(files: readonly string[], path: string): string[] {
  const under = (prefix: string): string[] => files.filter((file) => `${file}/`.startsWith(`${prefix}/`))
  const [root, ...folders] = path.split('/')
  if (root !== 'src') return under(path)
  for (let depth = folders.length; depth > 0; depth--) {
    const found = under(['test', ...folders.slice(0, depth)].join('/'))
    if (found.length > 0) return found
  }
  return []
}
