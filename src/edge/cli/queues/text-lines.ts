// Splits piped text into lines as it arrives.

import { CommandError } from '../output.ts'

/** Yields the lines that are not blank, in groups. The text is UTF-8, or UTF-16 with a byte order mark. */
export async function* readLines(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<string[]> {
  let decoder: TextDecoder | undefined
  let rest = ''
  const decode = (chunk?: Uint8Array): string => {
    const encoding = chunk?.[0] === 0xff ? 'utf-16le' : chunk?.[0] === 0xfe ? 'utf-16be' : 'utf-8'
    decoder ??= new TextDecoder(encoding as 'utf-8', { fatal: true })
    try {
      return decoder.decode(chunk, { stream: chunk !== undefined })
    } catch {
      throw new CommandError('the input is not valid UTF-8. Convert it, for example with iconv -f WINDOWS-1252')
    }
  }
  const withoutBlanks = (lines: string[]): string[] => lines.filter((line) => line.trim() !== '')
  for await (const chunk of chunks) {
    const lines = decode(chunk).split(/[\r\n]/)
    lines[0] = rest + lines[0]
    rest = lines.pop()!
    yield withoutBlanks(lines)
  }
  yield withoutBlanks([rest + decode()])
}
