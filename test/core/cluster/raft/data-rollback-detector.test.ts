// Tests which replicas a rolled-back voter polls, and what it concludes from their reports.

import { expect, test } from 'bun:test'
import { DataRollbackDetector } from '../../../../src/core/cluster/raft/replica/data-rollback-detector.ts'
import { testReplicaIdOf } from './raft-rig.ts'

const [A, B, C, D, E] = [1, 2, 3, 4, 5].map(testReplicaIdOf)
const at = (index: number) => ({ index, term: 1 })

test('the poll includes the local voters and those of the most up-to-date log that lists any', () => {
  const detector = new DataRollbackDetector(A, 'copied-folder', 0)
  const known = () => detector.knownVoters(at(10), [A, B])
  detector.report(B, { end: at(9), term: 1, voters: [A, B, E] })
  expect(known()).toEqual([A, B])
  detector.report(B, { end: at(20), term: 1, voters: [A, C] })
  detector.report(C, { end: at(15), term: 1, voters: [A, B, D] })
  detector.report(D, { end: at(30), term: 1 })
  expect(known()).toEqual([A, B, C])
})

test('the poll ends with the highest end and term of the voters, also if their reports were reordered', () => {
  const detector = new DataRollbackDetector(A, 'copied-folder', 0)
  detector.report(B, { end: at(20), term: 5 })
  detector.report(B, { end: at(15), term: 4 })
  detector.report(E, { end: at(99), term: 9 })
  expect(detector.finishPoll([A, B, C], 0)).toBe(false)
  detector.report(C, { end: at(12), term: 3 })
  expect(detector.finishPoll([B, C], 0)).toBe(false)
  expect(detector.finishPoll([A, B, C], 0)).toBe(true)
  expect(detector).toMatchObject({ isPolled: true, bestReportedEnd: at(20), termMax: 5 })
})

test('a sole voter ends its poll only after its wait, which can be postponed', () => {
  const detector = new DataRollbackDetector(A, 'copied-folder', 10)
  detector.postponeSoleVoter(20)
  expect([detector.finishPoll([A], 19), detector.finishPoll([A], 20)]).toEqual([false, true])
})

test('a sole voter never ends its poll once another replica has proved to be a voter', () => {
  const [contacted, witnessed] = (['copied-folder', 'witness'] as const).map(
    (evidence) => new DataRollbackDetector(A, evidence, 0),
  )
  contacted.noteAppend(2, 5)
  expect([contacted.finishPoll([A], 99), witnessed.finishPoll([A], 99)]).toEqual([false, false])
})
