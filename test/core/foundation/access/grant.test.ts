import { expect, test } from 'bun:test'
import {
  type Action,
  ACTIONS,
  ALL_GRANTS,
  CLUSTER_ACTIONS,
  type Grant,
  validateGrants,
  GROUP_ACTIONS,
  isGrantList,
  isClusterActionAllowed,
  isGroupActionAllowed,
  isTopicActionAllowed,
  isQuota,
  KEY_ROLES,
  QUOTA_MAX,
  TOPIC_ACTIONS,
} from '../../../../src/core/foundation/access/index.ts'
import { fc, FUZZ_RUNS } from '../../../fast-check.ts'
import { isAllowedByReference } from './reference-grants.ts'

const name = fc.constantFrom('a', 'ab', 'abc', 'a.b', 'axb', 'b', '__a', '__groups', '__naru.a', '_a', '_', 'A')
const pattern = fc.oneof(name, fc.constantFrom('*', 'a*', 'ab*', 'a.*', '_*', 'b*'))
const grants: fc.Arbitrary<Grant[]> = fc.array(
  fc.record(
    {
      actions: fc.uniqueArray(fc.constantFrom<Action>(...ACTIONS), { minLength: 1, maxLength: 3 }),
      topics: fc.array(pattern, { maxLength: 3 }),
      groups: fc.array(pattern, { maxLength: 3 }),
      cluster: fc.constant(true as const),
    },
    { requiredKeys: ['actions'] },
  ),
  { maxLength: 3 },
)

/** Number of permission checks made for each generated list of grants. */
const CHECKS_PER_RUN = TOPIC_ACTIONS.length + GROUP_ACTIONS.length + CLUSTER_ACTIONS.length

test('permission checks agree with the reference implementation for random grants', async () => {
  await fc.assert(
    fc.property(grants, name, (given, on) => {
      for (const action of TOPIC_ACTIONS) {
        expect(isTopicActionAllowed(given, action, on)).toBe(
          isAllowedByReference(given, { action, on: 'topic', name: on }),
        )
      }
      for (const action of GROUP_ACTIONS) {
        expect(isGroupActionAllowed(given, action, on)).toBe(
          isAllowedByReference(given, { action, on: 'group', name: on }),
        )
      }
      for (const action of CLUSTER_ACTIONS) {
        expect(isClusterActionAllowed(given, action)).toBe(
          isAllowedByReference(given, { action, on: 'cluster', name: '' }),
        )
      }
    }),
    { numRuns: Math.ceil(FUZZ_RUNS / CHECKS_PER_RUN) },
  )
})

const invalidGrants: readonly [what: string, grant: object, pointer: string][] = [
  ['an action without a resource', { actions: ['read'] }, '/0/actions/0'],
  ['a group action on topics', { actions: ['read', 'consume'], topics: ['a'] }, '/0/actions/1'],
  ['a cluster action without the cluster flag', { actions: ['monitor'], topics: ['a'] }, '/0/actions/0'],
  ['a wildcard in the middle of a pattern', { actions: ['read'], topics: ['a*b'] }, '/0/topics/0'],
  ['a pattern with two wildcards', { actions: ['read'], topics: ['a**'] }, '/0/topics/0'],
  ['an empty name', { actions: ['read'], topics: [''] }, '/0/topics/0'],
  ['an internal topic', { actions: ['read'], topics: ['__groups'] }, '/0/topics/0'],
  ['a pattern for internal topics', { actions: ['read'], topics: ['__naru*'] }, '/0/topics/0'],
  ['a group named ..', { actions: ['consume'], groups: ['..'] }, '/0/groups/0'],
]

test.each(invalidGrants)('grant validation reports the invalid field for %s', (_, grant, pointer) => {
  expect(validateGrants([grant as Grant]).map((fault) => fault.pointer)).toEqual([pointer])
})

test('isGrants accepts well-formed stored grants and rejects malformed ones', () => {
  expect(
    isGrantList([
      { actions: ['read'], topics: ['a*'] },
      { actions: ['monitor'], cluster: true },
    ]),
  ).toBe(true)
  for (const bad of [{}, [null], [{}], [{ actions: ['fly'] }], [{ actions: [], topics: [1] }]]) {
    expect([bad, isGrantList(bad)]).toEqual([bad, false])
  }
  expect(isGrantList([{ actions: ['read'], cluster: false }])).toBe(false)
})

test('grants that are too many or too long to be read back are refused', () => {
  const grantOf = (count: number): Grant => ({ actions: ['read'], topics: Array(count).fill('t') })
  for (let count = 1; count <= 1_100; count++)
    for (const grants of [[grantOf(count)], Array<Grant>(Math.min(count, 130)).fill(grantOf(1))])
      expect(validateGrants(grants).length === 0).toBe(isGrantList(grants))
  expect(isGrantList([grantOf(1_100)])).toBe(false)
})

test('a quota has only known limits that are positive integers', () => {
  const valid = [{}, { waiting: 1, requestsPerS: QUOTA_MAX }]
  const limits = [0, 1.5, '1', QUOTA_MAX + 1].map((waiting) => ({ requestsPerS: 1, waiting }))
  expect([...valid, ...limits, { other: 1 }, null, 7].filter(isQuota)).toEqual(valid)
})

test('a role may write only the dead-letter topics of its own queues', () => {
  const writableWith = (topics: string[], groups: string[]) =>
    KEY_ROLES.worker
      .grants({ topics, groups, outputTopics: [], resultsTopics: [] })
      .filter(({ actions }) => actions.includes('write'))
      .map((grant) => grant.topics)
  expect([writableWith(['t', 'u*'], ['q', 'r*']), writableWith(['u*'], ['q'])]).toEqual([[['t.q.dead', 't.r*']], []])
})

test('valid grants are accepted, and one malformed entry spoils a list', () => {
  const valid: Grant[] = [
    ...ALL_GRANTS,
    { actions: ['alter'], topics: ['a*', '.*'] },
    { actions: ['alter'], groups: ['__a'] },
  ]
  expect(validateGrants(valid)).toEqual([])
  for (const bad of [
    undefined,
    { actions: ['read', 'fly'] },
    { actions: [], groups: ['a', 1] },
    { actions: [], topics: 'a' },
  ])
    expect(isGrantList([...valid, bad])).toBe(false)
})
