// Parses the `partition:offset` argument that identifies a record.

import { InvalidArgumentError } from 'commander'

export interface RecordLocation {
  partition: number
  offset: number
}

export function parseRecordLocation(text: string): RecordLocation {
  const parts = /^(\d{1,5}):(\d{1,15})$/.exec(text)
  if (parts === null) throw new InvalidArgumentError('Expected a partition and an offset, such as 0:17.')
  return { partition: Number(parts[1]), offset: Number(parts[2]) }
}
