// The functions with which a topic can map keys to partitions. storage/record/slots.ts implements them.

/** All but the first are the defaults of Kafka clients. */
export const PARTITIONERS = ['naru', 'murmur2', 'crc32', 'fnv1a'] as const

export type Partitioner = (typeof PARTITIONERS)[number]

export function isPartitioner(value: unknown): value is Partitioner {
  return PARTITIONERS.includes(value as Partitioner)
}
