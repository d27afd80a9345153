// Derives the reason for a failed attempt from the standard error of a job's command.

/** The line with which Node.js and Bun end the report of an uncaught exception. */
const RUNTIME_VERSION_LINE = /^(Node\.js|Bun) v\d/
/** The line of such a report that holds the exception's message. */
const EXCEPTION_LINE = /^(\w*Error|error)\b[^:]*: /

/** Returns the last line of `stderr`, or the exception's line if a JavaScript runtime has crashed. */
export function failureReasonOf(stderr: string): string {
  const lines = stderr.trimEnd().split('\n')
  const last = lines.at(-1)!
  const exception = RUNTIME_VERSION_LINE.test(last) ? lines.findLast((line) => EXCEPTION_LINE.test(line)) : undefined
  return (exception ?? last).trim()
}
