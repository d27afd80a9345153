// Checks the output of every command on a 200-column terminal, and the field names of its JSON output.

import { test } from 'bun:test'
import { expectTranscript } from './transcript.ts'

test(
  'command output at 200 columns and JSON field names match the expected transcript',
  () => expectTranscript(200, true),
  600_000,
)
