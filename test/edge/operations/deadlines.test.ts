import { expect, test } from 'bun:test'
import { Deadline, DeadlineList } from '../../../src/edge/operations/intake/deadlines.ts'

class RecordingDeadline extends Deadline {
  readonly expired: Promise<number>
  readonly #resolve: (atMs: number) => void

  constructor(ms: number) {
    super(performance.now() + ms)
    const { promise, resolve } = Promise.withResolvers<number>()
    this.expired = promise
    this.#resolve = resolve
  }

  override expire(): void {
    this.#resolve(performance.now())
  }
}

test('deadlines expire in time order and never early, regardless of insertion order', async () => {
  const deadlines = new DeadlineList()
  const [late, early] = [new RecordingDeadline(40), new RecordingDeadline(10)]
  deadlines.add(late)
  deadlines.add(early)
  const [lateMs, earlyMs] = await Promise.all([late.expired, early.expired])
  expect(earlyMs).toBeGreaterThanOrEqual(early.atMs)
  expect(lateMs).toBeGreaterThanOrEqual(late.atMs)
  expect(earlyMs).toBeLessThanOrEqual(lateMs)
})

test('a deleted deadline does not expire', async () => {
  const deadlines = new DeadlineList()
  const [met, other] = [new RecordingDeadline(5), new RecordingDeadline(20)]
  let hasExpired = false
  void met.expired.then(() => {
    hasExpired = true
  })
  deadlines.add(met)
  deadlines.add(other)
  deadlines.delete(met)
  await other.expired
  expect(hasExpired).toBe(false)
})

test('deleting deadlines at any position, even twice, does not stop the others from expiring', async () => {
  const deadlines = new DeadlineList()
  const all = Array.from({ length: 6 }, () => new RecordingDeadline(10))
  for (const deadline of all) deadlines.add(deadline)
  const expired: number[] = []
  all.forEach((deadline, i) => void deadline.expired.then(() => expired.push(i)))
  for (const i of [0, 5, 2, 2]) deadlines.delete(all[i])
  await Promise.all([1, 3, 4].map((i) => all[i].expired))
  expect(expired.toSorted((a, b) => a - b)).toEqual([1, 3, 4])
})
