// Bodies of lines: which reader of edge/wire reads them, and what the answer says they were taken for.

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

/** Whether the client accepts lines as the answer: it then gets one for each batch as soon as that is committed. */
export function wantsLines(headers: HeaderBag): boolean {
  return preferredForm(headers['accept'], ['json', 'lines']) === 'lines'
}
