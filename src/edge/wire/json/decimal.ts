// Writes integers as decimal digits directly into bytes, without creating strings. Numbers of up to sixteen digits are
// split into two groups of eight, to keep the arithmetic within 32-bit integers.

const ZERO = 0x30
const NINE = 0x39
const MINUS = 0x2d
const HALF = 100_000_000
/** Lookup table of the digit pairs 00 to 99, so that each division yields two digits. */
const DIGIT_PAIRS = new Uint8Array(200)
for (let pair = 0; pair < 100; pair++) {
  DIGIT_PAIRS[pair * 2] = ZERO + Math.floor(pair / 10)
  DIGIT_PAIRS[pair * 2 + 1] = ZERO + (pair % 10)
}

/** Writes an integer within ±2^53 and returns the position after it. `bytes` must have space for 17 bytes. */
export function writeDecimal(bytes: Uint8Array, at: number, value: number): number {
  if (value < 0) {
    bytes[at++] = MINUS
    value = -value
  }
  if (value < HALF) return writeDigits(bytes, at, value, digitCount(value))
  const high = Math.floor(value / HALF)
  const low = value - high * HALF
  return writeDigits(bytes, writeDecimal(bytes, at, high), low, 8)
}

/** Writes exactly `digits` digits, padded with leading zeros. */
function writeDigits(bytes: Uint8Array, at: number, value: number, digits: number): number {
  let rest = value | 0
  let i = at + digits
  while (i > at + 1) {
    const next = (rest / 100) | 0
    const pair = (rest - next * 100) << 1
    i -= 2
    bytes[i] = DIGIT_PAIRS[pair]
    bytes[i + 1] = DIGIT_PAIRS[pair + 1]
    rest = next
  }
  if (i > at) bytes[at] = ZERO + rest
  return at + digits
}

function digitCount(value: number): number {
  let digits = 1
  for (let bound = 10; value >= bound; bound *= 10) digits++
  return digits
}

/**
 * A decimal number inside a template that is reused for each record. If its digit count is unchanged, it is updated in
 * place without moving the text after it. Most updates only increment the last digit.
 */
export class InPlaceDecimalCounter {
  #start = 0
  #end = 0
  #value = 0
  /** The range of values that have the same number of digits as the current value. */
  #min = 0
  #max = -1

  /** Writes the value at a new position and returns the position after it. */
  writeAt(bytes: Uint8Array, at: number, value: number): number {
    this.#start = at
    this.#end = writeDecimal(bytes, at, value)
    this.#value = value
    const bound = 10 ** (this.#end - at)
    this.#max = value < 0 ? value : bound - 1
    this.#min = value < 10 ? value : bound / 10
    return this.#end
  }

  /** Updates the value in place. Returns false, without changing anything, if its length would differ. */
  set(bytes: Uint8Array, value: number): boolean {
    const before = this.#value
    if (value === before) return true
    if (value < this.#min || value > this.#max) return false
    this.#value = value
    if (value === before + 1) {
      increment(bytes, this.#end)
      return true
    }
    const isSameHigh = Math.abs(value - before) < HALF && Math.floor(value / HALF) === Math.floor(before / HALF)
    if (isSameHigh && this.#end - this.#start >= 8) writeDigits(bytes, this.#end - 8, value % HALF, 8)
    else writeDecimal(bytes, this.#start, value)
    return true
  }
}

/** Increments the decimal digits that end at `end`. They must not all be nines. */
function increment(bytes: Uint8Array, end: number): void {
  let at = end - 1
  while (bytes[at] === NINE) bytes[at--] = ZERO
  bytes[at]++
}
