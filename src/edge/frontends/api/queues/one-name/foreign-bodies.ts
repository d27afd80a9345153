// Recognizes the bodies that a user of another library sends with a meaning that they do not have here.

/** A larger body is not parsed again. */
const INSPECTED_BYTES_MAX = 16 * 1024
const BULLMQ_FIELDS = ['name', 'data', 'opts']
const BULLMQ_WARNING =
  'The whole body is the value of the job, so its "opts" have no effect. Send only the value, and put the options in ' +
  'the query, such as ?delay=1m&attemptsMax=3&id=a. If the body is as you intended, add ?format=value.'
const ARRAY_WARNING = 'The array is the value of one job. To add a job for each of its elements, use ?split=array.'
const decoder = new TextDecoder()

/** Returns the warnings for a valid JSON body. An array is a common value, so only the first job of a queue gets one. */
export function warnOfForeignBody(body: Uint8Array, isFirst: boolean): string[] {
  if (!isFirst && body.length > INSPECTED_BYTES_MAX) return []
  const text = decoder.decode(body.subarray(0, INSPECTED_BYTES_MAX)).trimStart()
  if (text.startsWith('[')) return isFirst ? [ARRAY_WARNING] : []
  return text.includes('"opts"') && isBullMqJob(text) ? [BULLMQ_WARNING] : []
}

function isBullMqJob(text: string): boolean {
  try {
    const job = JSON.parse(text) as { opts?: object }
    const fields = Object.keys(job)
    return (
      fields.includes('data') &&
      fields.every((one) => BULLMQ_FIELDS.includes(one)) &&
      Object.keys(job.opts ?? {}).length > 0
    )
  } catch {
    return false
  }
}
