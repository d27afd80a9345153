// What every command prints on a terminal of 200 columns, and the members of the JSON that scripts get.

import { test } from 'bun:test'
import { expectTranscript } from './transcript.ts'

test('every command at 200 columns, and as JSON', () => expectTranscript(200, true), 600_000)
