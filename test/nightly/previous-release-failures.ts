// How the tests of the latest release differ against this build. Empty the lists after a release.

/**
 * The upgrade steps of the changelog, applied to the release's tests, so that they show that each step is enough.
 * Each has a file below `test`, a text that occurs in it, and its replacement.
 */
export const UPGRADE_STEPS: readonly (readonly [file: string, before: string, after: string])[] = [
  [
    'client/contract/calls/cluster.test.ts',
    "actions: ['read', 'write'] }",
    "actions: ['read', 'write'], unfiltered: true }",
  ],
  ['client/contract/calls/call-tables.ts', "plain({ topics: ['t'] })", "plain({ topics: ['t'], unfiltered: true })"],
  [
    'client/contract/calls/call-tables.ts',
    '{ push: { url: pushUrl } }',
    "{ from: 'earliest', push: { url: pushUrl } }",
  ],
  ['client/contract/calls/call-tables.ts', '${id}`, { leaseMs:', "${id}`, { from: 'earliest', leaseMs:"],
  ['client/contract/calls/call-tables.ts', 'queues/${id}`, {},', "queues/${id}`, { from: 'earliest' },"],
  ['client/contract/calls/cluster.test.ts', 'queues/${queue}`, {})', "queues/${queue}`, { from: 'earliest' })"],
  [
    'client/contract/reader-promises.ts',
    '{ topics: [stage.topic], ...fields }',
    "{ topics: [stage.topic], subject: 'ann', ...('keys' in fields || 'tags' in fields || { unfiltered: true }), ...fields }",
  ],
  ['client/functions.test.ts', '{ push, attemptsMax: 2,', "{ from: 'earliest', push, attemptsMax: 2,"],
  ['client/jobs/batches.test.ts', "'--queue', 'run', '--final',", "'--queue', 'run', '--accept-failures', '--final',"],
  ['client/jobs/batch-repeats.test.ts', "batch), '--final',", "batch), '--accept-failures', '--final',"],
  ['client/jobs/batches.test.ts', 'merge: true,', 'merge: true, mergeKeepsLast: false,'],
  ['client/jobs/progress.test.ts', 'merge: true }', 'merge: true, mergeKeepsLast: false }'],
  ['conformance/records/webhooks.test.ts', 'hook.path, { verify: null }', "hook.path, { verify: { scheme: 'none' } }"],
]

/** The tests of the Python client count as one, so these are left out instead. They expect the prefix `batch:`, or a ticket without a subject. */
export const SKIPPED_PYTHON_TESTS = [
  'test_a_batch_follows_the_rules_for_ids',
  'test_a_key_store_reads_any_key_and_a_ticket_only_its_own',
]

const EXACT_DOCUMENT = 'It expects the exact document of its own version, which rules out additions.'
const OLD_MANUAL = 'It expects a page of the manual, or a redirect, that is gone.'
const UNFILTERED_TICKET = 'It creates a ticket without a filter, which a topic now refuses by default.'
const NAMELESS_TICKET =
  'It creates a ticket with a filter but no subject, which a revocation of its user would not end.'
const PURGED_BATCH = 'It expects a search of the history to find a purged batch that the client itself has stored.'
const SAFE_DEFAULT = 'It expects a warning, or a stored setting, that the new default has made pointless.'
const OLD_VERSION = 'It expects support for a feature level below 15, or a warning about a version before 0.11.0.'

const REDIRECTS = [
  ['manual/github', 'integrations'],
  ['manual/groups', 'consumer-groups'],
  ['manual/operating', 'running'],
  ['manual/promises', 'guarantees'],
  ['manual/reported-conditions', 'record-rules'],
  ['manual/speed', 'performance'],
  ['reference/events', 'log-events'],
]

const failing = (reason: string, ...names: string[]): Record<string, string> =>
  Object.fromEntries(names.map((name) => [name, reason]))

/** The tests that fail, each with the wrong result that it encoded. A listed test must fail. */
export const EXPECTED_FAILURES: Record<'conformance' | 'client' | 'client-python', Record<string, string>> = {
  conformance: {
    ...failing(
      EXACT_DOCUMENT,
      'executable > the broker serves the AsyncAPI document from the repository, including WebSocket messages and stream events',
      'executable > the broker serves the OpenAPI document from the repository and has a route for each documented operation',
      'executable > every WebSocket operation and message matches the AsyncAPI document',
    ),
    ...failing(
      OLD_MANUAL,
      'executable > every link in the manual and the runbooks resolves to an existing page and anchor',
      ...REDIRECTS.map(
        ([from, to]) =>
          `executable > /docs/${from} redirects to /docs/manual/${to}, also under the path prefix of a proxy`,
      ),
    ),
    ...failing(
      OLD_VERSION,
      'executable > the plan for raising the limit names the uses and older backup tools, in notes that --strict accepts',
    ),
  },
  client: {
    ...failing(UNFILTERED_TICKET, "python > Admin.create_ticket succeeds only on the broker's own response"),
    ...failing(
      NAMELESS_TICKET,
      'send > has exactly the permissions of its ticket',
      ...['websocket', 'events', 'poll'].flatMap((transport) => [
        `over ${transport} > sends the marker on an empty topic, omits old and deleted values, and applies key filters and tickets`,
        `over ${transport} > returns the keys whose newest record has a tag, for a tag filter and for a ticket`,
      ]),
    ),
    ...failing(
      PURGED_BATCH,
      'applies the rules for ids to a batch, and names the methods that replace those of other libraries',
      ...['final', 'random final', 'member', 'random member'].map(
        (kind) => `the id of a job that is ${kind} and purged is never shared`,
      ),
      ...['JobQueue', "Python's JobQueue"].map(
        (name) => `${name} tells a repeat from other jobs when the first batch is purged`,
      ),
    ),
    ...failing(
      SAFE_DEFAULT,
      'an index warns of the default retention and of keys that a new partition has moved',
      ...['typescript', 'python blocking'].map(
        (kind) => `${kind} protects an existing topic, with the manifest's settings`,
      ),
      ...['typescript', 'python blocking', 'python asyncio', 'naru work'].map(
        (kind) => `${kind} skips earlier deaths and those of other queues, and serves a push queue`,
      ),
    ),
    ...failing(
      OLD_VERSION,
      'a cluster at feature level 6 rejects a backup with debounced records until it is upgraded',
    ),
  },
  'client-python': {},
}
