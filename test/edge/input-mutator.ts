// Generates fuzz inputs by changing, truncating or extending valid inputs. Some inputs are entirely random bytes. The
// same seed always produces the same sequence.

import { SimRandom } from '../sim/random.ts'

const APPENDED_BYTES_MAX = 64

export class InputMutator {
  readonly #good: readonly Uint8Array[]
  readonly #random: SimRandom
  readonly #buffer: Buffer

  constructor(good: readonly string[] | readonly Uint8Array[], seed: number) {
    this.#good = good.map((one: string | Uint8Array) => Buffer.from(one as string))
    this.#random = new SimRandom(seed, 'mutants')
    this.#buffer = Buffer.alloc(Math.max(...this.#good.map(({ length }) => length)) + APPENDED_BYTES_MAX)
  }

  /** Returns the next mutated input. The buffer is valid only until the next call. */
  next(): Buffer {
    const random = this.#random
    const good = random.pick(this.#good)
    const kind = random.u32() % 8
    let length = kind === 0 ? random.int(0, APPENDED_BYTES_MAX) : good.length
    if (kind === 0) for (let i = 0; i < length; i++) this.#buffer[i] = random.u32()
    else this.#buffer.set(good)
    for (let changes = random.u32() % 4; changes > 0 && length > 0; changes--) {
      const at = random.u32() % length
      // A byte from the same input is more likely than a random byte to get past the parser's first checks.
      this.#buffer[at] = random.u32() % 2 === 0 ? random.u32() : good[random.u32() % good.length]
    }
    if (kind === 1) length = random.int(0, length)
    if (kind === 2) {
      for (const end = length + random.int(1, APPENDED_BYTES_MAX); length < end;) {
        this.#buffer[length++] = good[random.u32() % good.length]
      }
    }
    return this.#buffer.subarray(0, length)
  }
}
