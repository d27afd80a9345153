import { expect, test } from 'bun:test'
import { confirmedReadEnd, termForRead } from '../../../../src/core/cluster/membership/read-confirmation.ts'
import { replicaIdOf } from '../../../../src/core/cluster/raft/index.ts'

const [leader, sender, third, fourth] = [1, 2, 3, 4].map((id) => replicaIdOf(id, 'folder'))
const RAFT = {
  term: 5,
  abstaining: false,
  established: true,
  leader,
  voters: [leader, sender, third],
  commitIndex: 9,
  lastIndex: 9,
}

test('the request of one of three voters confirms its own read', () => {
  expect(confirmedReadEnd(RAFT, sender, termForRead(RAFT)!)).toBe(10)
})

test.each([
  ['the sender is in a later term', { term: 4 }],
  ['the controller has committed nothing in its term', { established: false }],
  ['an entry is uncommitted', { lastIndex: 10 }],
  ['there are four voters', { voters: [leader, sender, third, fourth] }],
  ['the sender has another data folder than the voter', { voters: [leader, replicaIdOf(2, 'other'), third] }],
  ['the controller is no voter', { voters: [sender, third, fourth] }],
])('a read needs heartbeats if %s', (_, changes) => {
  expect(confirmedReadEnd({ ...RAFT, ...changes }, sender, RAFT.term)).toBeNull()
})

test('a replica that abstains states no term', () => {
  expect(termForRead({ ...RAFT, abstaining: true })).toBeUndefined()
})
