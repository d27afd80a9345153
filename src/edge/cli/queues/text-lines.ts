// Splits piped text into lines as it arrives.

import { Utf8Transcoder } from '../../wire/index.ts'
import { CommandError } from '../output.ts'

/** Yields the lines that are not blank, in groups. The text is UTF-8, or UTF-16 with a byte order mark. */
export async function* readLines(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<string[]> {
  const transcoder = new Utf8Transcoder(null)
  let rest = ''
  const decode = (chunk: Uint8Array, isLast: boolean): string => {
    const text = transcoder.decode(chunk, isLast)
    if (text !== null) return text
    const encoding = transcoder.encoding.toUpperCase()
    throw new CommandError(`the input is not valid ${encoding}. Convert it, for example with iconv -f WINDOWS-1252`)
  }
  const withoutBlanks = (lines: string[]): string[] => lines.filter((line) => line.trim() !== '')
  for await (const chunk of chunks) {
    const lines = decode(chunk, false).split(/[\r\n]/)
    lines[0] = rest + lines[0]
    rest = lines.pop()!
    yield withoutBlanks(lines)
  }
  yield withoutBlanks([rest + decode(new Uint8Array(0), true)])
}
