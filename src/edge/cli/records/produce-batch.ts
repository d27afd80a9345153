// `naru produce --final`: sends the input as a batch of jobs, with a final job that runs after them.

import { NaruError, Producer, type ProducerRecord } from '../../../client/index.ts'
import { limits } from '../../../core/foundation/base/index.ts'
import { bodyErrorToProblem, BodyReport } from '../../wire/index.ts'
import { ApiClient, exitCodeForStatus } from '../api-client.ts'
import { CommandError, formatRecordCount, printJson, printSummary, UsageError } from '../output.ts'
import { LineRecordParser, withJobDefaults } from './line-records.ts'
import { type ProduceInput, reportInputs } from './produce-input.ts'
import type { UploadOptions } from './produce-upload.ts'

export interface BatchProduceOptions extends UploadOptions {
  final?: string
  finalTopic?: string
  queue?: string
  acceptFailures?: boolean
  deadline?: number
  batchId?: string
  results?: string
}

export async function produceBatch(
  topic: string,
  inputs: readonly ProduceInput[],
  options: BatchProduceOptions,
): Promise<void> {
  const { queue, finalTopic, deadline: deadlineMs, batchId, results } = options
  if (queue === undefined) throw new UsageError('--final requires --queue, which names the queue that runs the jobs')
  const final = { ...parseFinalJob(options), topic: finalTopic }
  const jobs: ProducerRecord[] = []
  for (const input of inputs) await readJobs(input, options, jobs)
  const { bases, keySource: key } = new ApiClient(options)
  await using producer = new Producer({ brokers: bases, key, recordBytesMax: limits.LARGE_RECORD_BYTES_MAX })
  const batch = { topic, queue, jobs, final, deadlineMs, acceptFailures: options.acceptFailures, id: batchId, results }
  const { id, duplicate } = await producer.sendBatchWithFinal(batch).catch((error: unknown) => {
    if (error instanceof TypeError) throw new UsageError(error.message)
    if (!(error instanceof NaruError)) throw error
    const message = (error.problem?.detail ?? error.message).replace('Name it in "results"', 'Pass --results')
    const outcome = error.outcome === 'none' ? 'no job was stored' : 'the batch may have been stored'
    throw new CommandError(`${message} (${outcome})`, exitCodeForStatus(error.problem?.status))
  })
  const reports = reportInputs(inputs, options)
  if (options.json === true)
    return printJson({ done: true, topic, count: jobs.length, batch: id, ...reports, duplicate })
  if (duplicate)
    return printSummary(`batch ${id} is a duplicate: it was already committed to ${topic}, so nothing was added`)
  printSummary(`${formatRecordCount(jobs.length)} and a final job committed to ${topic} as batch ${id}`)
}

/** The final job is one line in the format of the input, or JSON if the input is converted to JSON. */
function parseFinalJob({ final, format }: BatchProduceOptions): ProducerRecord {
  const records: ProducerRecord[] = []
  const parser = new LineRecordParser({ format }, new BodyReport(), limits.LARGE_RECORD_BYTES_MAX, (record) =>
    records.push(record),
  )
  const error = parser.push(new TextEncoder().encode(final)) ?? parser.end()
  if (error !== null) throw new UsageError(`--final: ${bodyErrorToProblem(error).detail}`)
  if (records.length !== 1) throw new UsageError('--final must be one line')
  return records[0]
}

async function readJobs(input: ProduceInput, options: BatchProduceOptions, jobs: ProducerRecord[]): Promise<void> {
  const parser = new LineRecordParser(options, input.report, limits.LARGE_RECORD_BYTES_MAX, (record) =>
    jobs.push(withJobDefaults(record, options)),
  )
  const check = (error: ReturnType<LineRecordParser['push']>): void => {
    if (error !== null)
      throw new CommandError(`${input.describe(bodyErrorToProblem(error).detail)} (no job was stored)`)
    if (jobs.length > limits.JOB_BATCH_JOBS_MAX)
      throw new CommandError(
        `a batch can have ${limits.JOB_BATCH_JOBS_MAX} jobs. Give each job several items (no job was stored)`,
      )
  }
  for await (const chunk of input.stream()) check(parser.push(chunk))
  check(parser.end())
}
