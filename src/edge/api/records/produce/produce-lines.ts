// Selects the parser for a line-based produce body and the format name that the response reports.

import { type LinedBody, NdjsonRecords, NdjsonValues, type RecordSink, TextLines } from '../../../wire/index.ts'
import { type DataPath, type HeaderBag, preferredForm } from '../../../http/index.ts'
import type { TakenAs } from './produce-answer.ts'
import type { ProduceCall } from './produce-call.ts'

export function linedBody(path: DataPath, asked: ProduceCall, sink: RecordSink): LinedBody {
  const { codec } = path.broker
  switch (asked.lines) {
    case 'records':
      return new NdjsonRecords(sink, codec)
    case 'values':
      return new NdjsonValues(sink, codec, asked.parameters, { key: asked.keyPointer, tag: asked.tagPointer })
    default:
      return new TextLines(sink, asked.parameters)
  }
}

export function takenAs(asked: ProduceCall): TakenAs {
  return asked.lines === 'text' ? 'raw' : asked.lines === 'values' ? 'json' : 'records'
}

/**
 * Returns true if the client prefers an NDJSON response. It then receives one line per batch as soon as that batch is
 * committed.
 */
export function wantsLines(headers: HeaderBag): boolean {
  return preferredForm(headers['accept'], ['json', 'lines']) === 'lines'
}
