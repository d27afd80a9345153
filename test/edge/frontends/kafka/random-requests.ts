// Generates well-formed requests from few names and extreme numbers, so that they often refer to each other's objects.

import type { Field } from '../../../../src/edge/frontends/kafka/protocol/field.ts'
import type { ApiName } from '../../../../src/edge/frontends/kafka/protocol/frames.ts'
import { APIS } from '../../../../src/edge/frontends/kafka/protocol/messages.gen.ts'
import type { SimRandom } from '../../../sim/random.ts'
import { encodeBatch } from '../../../support/kafka/batches.ts'

const STRINGS = [
  '',
  'b',
  '1',
  '__groups',
  '__proto__',
  '..',
  'ü /~\0',
  'x'.repeat(300),
  'consumer',
  'PLAIN',
  'retention.ms',
  'cleanup.policy',
  'naru.partitioner',
  'murmur2',
  'flush.ms',
]
const BYTES = [new Uint8Array(0), new Uint8Array(10), Uint8Array.of(0, 0, 127, 255, 255, 255), encodeBatch(['x'])]

export function randomRequest(api: ApiName, random: SimRandom): object {
  const struct = (fields: readonly Field[]): object =>
    Object.fromEntries(
      fields.map((field) => {
        if (field.nullableSince !== undefined && random.chance(0.3)) return [field.name, null]
        return [field.name, field.isArray ? Array.from({ length: random.int(0, 2) }, () => value(field)) : value(field)]
      }),
    )
  const value = ({ name, type }: Field): unknown => {
    if (typeof type !== 'string') return struct(type)
    const isPlausible = random.chance(0.7)
    if (type === 'bool') return !isPlausible
    if (type === 'string') return !isPlausible ? random.pick(STRINGS) : name === 'memberId' ? '' : 'a'
    if (type === 'bytes') return random.pick(BYTES)
    if (type === 'uuid') return (isPlausible ? '0' : 'f').repeat(32)
    if (isPlausible) return name.endsWith('Ms') ? 10_000 : random.int(-1, 2)
    const limit = type === 'int64' ? 2 ** 62 : 2 ** (Number(type.slice(3)) - 1)
    return random.pick([-limit, -2, 4, limit - 1])
  }
  return struct(APIS[api].request)
}
