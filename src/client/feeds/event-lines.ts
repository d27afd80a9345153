// Parses the broker's `text/event-stream` responses, in which the data of each event is one line of JSON.

const DATA = 'data:'

/** Yields the data of each event until the body ends. */
export async function* readEventData(
  body: ReadableStream<Uint8Array>,
  onProgress: () => void = () => {},
): AsyncGenerator<string, void, undefined> {
  const reader = body.getReader()
  const decoder = new TextDecoder()
  // A line may span many chunks. Collect them and join them once.
  let pieces: string[] = []
  try {
    for (;;) {
      const { done, value } = await reader.read()
      if (done) return
      const text = decoder.decode(value, { stream: true })
      // Complete events count by themselves.
      if (!text.includes('\n')) onProgress()
      let start = 0
      for (let end = text.indexOf('\n'); end >= 0; end = text.indexOf('\n', start)) {
        pieces.push(text.slice(start, end))
        start = end + 1
        const line = pieces.length === 1 ? pieces[0] : pieces.join('')
        pieces = []
        if (line.startsWith(DATA)) yield line.slice(DATA.length)
      }
      if (start < text.length) pieces.push(text.slice(start))
    }
  } finally {
    void reader.cancel().catch(() => {})
  }
}
