import { describe, expect, test } from 'bun:test'
import { type InjectedBug, injectBug } from '../../../../src/core/foundation/base/index.ts'
import { SimRandom } from '../../../sim/random.ts'
import { ReplicationModel } from './replication-model.ts'

const STEPS = 600
const SEEDS = 150

function runModel(seed: number): ReplicationModel {
  const model = new ReplicationModel(new SimRandom(seed, 'replication-model'))
  for (let i = 0; i < STEPS; i++) model.step()
  return model
}

describe('ISR changes and elections with delayed, lost and duplicated messages', () => {
  test('every committed record is present on each later leader and readable at the end', () => {
    let elections = 0
    let committed = 0
    for (let seed = 1; seed <= SEEDS; seed++) {
      const model = runModel(seed)
      model.settle()
      elections += model.elections
      committed += model.committed
      if (model.readable === null) throw new Error(`seed ${seed}: offline ${JSON.stringify(model.present)}`)
      expect(model.readable.slice(0, model.committed)).toEqual([...model.committedValues])
      expect(model.present.isr.length).toBeGreaterThanOrEqual(2)
    }
    // The runs are meaningful only if they include enough elections and commits.
    expect(elections / SEEDS).toBeGreaterThan(3)
    expect(committed / SEEDS).toBeGreaterThan(3)
  })

  /**
   * Each injected bug is paired with a seed that detects it. Accepting an old epoch has an effect in only one run of a
   * thousand, because other checks also guard against it.
   */
  test.each<[InjectedBug, number]>([
    ['accept-old-partition-epoch', 1_237],
    ['elect-out-of-sync', 5],
    ['drop-last-copy', 11],
  ])('the model detects the injected bug %s', (mistake, seed) => {
    injectBug(mistake)
    try {
      expect(() => runModel(seed)).toThrow()
    } finally {
      injectBug(null)
    }
  })
})
