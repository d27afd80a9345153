// Tests the soak checker itself: it must detect each kind of violation and accept every permitted outcome.

import { describe, expect, test } from 'bun:test'
import { findConsumerMismatches, LogView, ProducerLedger, findLedgerViolations } from './ledger.ts'
import { SeededRandom } from './seeded-random.ts'

/**
 * Builds the ledger of a producer that sent four records: two acknowledged at offsets 0 and 1, one rejected, and one
 * with an unknown outcome.
 */
function ledger(): ProducerLedger {
  const one = new ProducerLedger(0, 'test')
  one.acked(one.take(2), 2, [{ partition: 0, baseOffset: 0, lastOffset: 1 }])
  one.refused(one.take(1), 1)
  one.take(1)
  return one
}

function buildLogView(...counters: number[]): LogView {
  const seen = new LogView(1)
  for (const [offset, counter] of counters.entries()) seen.add(0, offset, 0, counter)
  return seen
}

describe('the soak checker compares stored records with producer acknowledgements', () => {
  const cases: [string, number[], RegExp | null][] = [
    ['accepts a log with all acknowledged records', [0, 1], null],
    ['accepts a stored record whose outcome was unknown', [0, 1, 3], null],
    ['reports a lost record', [0], /LOST 0:1/],
    ['reports a duplicated record', [0, 1, 1], /twice/],
    ['reports records that are out of order', [1, 0], /comes after/],
    ['reports a record at a different offset than acknowledged', [3, 0, 1], /was acknowledged at/],
    ['reports a stored record that was rejected', [0, 1, 2], /refused/],
    ['reports a stored record that was never sent', [0, 1, 9], /never sent/],
  ]
  for (const [name, counters, expected] of cases) {
    test(name, () => {
      const found = findLedgerViolations([ledger()], buildLogView(...counters))
      if (expected === null) expect(found).toEqual([])
      else expect(found.join('\n')).toMatch(expected)
    })
  }

  test('the soak test checker throws if a reader skips an offset', () => {
    expect(() => new LogView(1).add(0, 1, 0, 0)).toThrow('read offset 1, expected 0')
  })

  test('the soak test checker reports a consumed record that later changes or disappears from the log', () => {
    expect(findConsumerMismatches(buildLogView(0, 1), buildLogView(0, 1, 3))).toEqual([])
    expect(findConsumerMismatches(buildLogView(0, 1), buildLogView(0)).length).toBe(1)
    expect(findConsumerMismatches(buildLogView(0, 3), buildLogView(0, 1)).length).toBe(1)
  })
})

/**
 * A random history in which three producers write single records to three partitions. All records but one are
 * acknowledged.
 */
class RandomProduceHistory {
  readonly ledgers = [0, 1, 2].map((id) => new ProducerLedger(id, 'test'))
  readonly logs: { producer: number; counter: number }[][] = [[], [], []]

  constructor(random: SeededRandom) {
    for (let i = 0; i < 200; i++) {
      const ledger = random.pick(this.ledgers)
      const partition = random.between(0, this.logs.length - 1)
      const counter = ledger.take(1)
      const offset = this.logs[partition].push({ producer: ledger.id, counter }) - 1
      if (i !== 100) ledger.acked(counter, 1, [{ partition, baseOffset: offset, lastOffset: offset }])
    }
  }

  view(): LogView {
    const view = new LogView(this.logs.length)
    for (const [partition, log] of this.logs.entries()) {
      for (const [offset, { producer, counter }] of log.entries()) view.add(partition, offset, producer, counter)
    }
    return view
  }
}

describe('the soak checker detects a single corruption in a long history', () => {
  const changes: Record<
    string,
    (log: { producer: number; counter: number }[], at: number, random: SeededRandom) => void
  > = {
    'a record is lost': (log, at) => log.splice(at, 1),
    'the last record is lost': (log) => log.pop(),
    'the log tail is lost': (log, at) => log.splice(at),
    'a record is duplicated': (log, at) => log.splice(at, 0, log[at]),
    'a record is duplicated at the end': (log, at) => log.push(log[at]),
    'two records are swapped': (log, at) => {
      ;[log[at], log[at + 1]] = [log[at + 1], log[at]]
    },
    'one record overwrites another': (log, at) => {
      log[at] = log[at + 1]
    },
    'a record has no known producer': (log, at) => {
      log[at] = { producer: 1, counter: 9_999 }
    },
  }
  for (const [name, change] of Object.entries(changes)) {
    test(name, () => {
      for (let seed = 0; seed < 50; seed++) {
        const random = new SeededRandom(seed)
        const history = new RandomProduceHistory(random)
        const before = history.view()
        expect(findLedgerViolations(history.ledgers, before)).toEqual([])
        const log = random.pick(history.logs)
        // Do not choose the record with the unknown outcome, because it is allowed to be missing.
        const isAnswered = (at: number): boolean =>
          history.ledgers[log[at].producer].answerTo(log[at].counter) !== undefined
        let at = random.between(0, log.length - 2)
        while (!isAnswered(at) || !isAnswered(log.length - 1)) at = random.between(0, log.length - 2)
        change(log, at, random)
        const after = history.view()
        expect(findLedgerViolations(history.ledgers, after)).not.toEqual([])
        if (after.recordCount <= before.recordCount) expect(findConsumerMismatches(before, after)).not.toEqual([])
      }
    })
  }
})

describe('the soak checker accepts permitted outcomes', () => {
  test('the soak test checker allows an acks=1 record to be lost but not duplicated', () => {
    const weak = new ProducerLedger(0, 'acks=1', true)
    weak.acked(weak.take(2), 2, [{ partition: 0, baseOffset: 0, lastOffset: 1 }])
    expect(findLedgerViolations([weak], buildLogView(0))).toEqual([])
    expect(findLedgerViolations([weak], buildLogView(0, 1, 1)).join()).toMatch(/twice/)
  })

  test('the soak test checker allows an unacknowledged record to be stored after a record that was sent later', () => {
    const one = new ProducerLedger(0, 'test')
    one.take(1)
    one.acked(one.take(1), 1, [{ partition: 0, baseOffset: 0, lastOffset: 0 }])
    expect(findLedgerViolations([one], buildLogView(1, 0))).toEqual([])
  })
})

test('the soak test checker requires that a partially accepted request stored exactly as many records as its response reported', () => {
  const one = new ProducerLedger(0, 'test')
  one.kept(one.take(3), 3, 2)
  expect(findLedgerViolations([one], buildLogView(0, 2))).toEqual([])
  for (const counters of [[1], [0, 1, 2]])
    expect(findLedgerViolations([one], buildLogView(...counters)).join()).toMatch(/2 of 3 were reported as stored/)
})
