// A small seeded integer generator, so that a failing case can be reproduced from its seed.

export function createSeededRandom(seed: number): (below: number) => number {
  let state = seed | 0
  return (below) => {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) | 0
    return Math.floor(((state >>> 8) / 0x100_0000) * below)
  }
}
