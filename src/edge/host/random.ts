import { randomFillSync } from 'node:crypto'
import type { Random } from '../../core/foundation/ports/index.ts'

export const cryptoRandom: Random = {
  u32: () => randomFillSync(new Uint32Array(1))[0],
  fill: (into) => void randomFillSync(into),
}
