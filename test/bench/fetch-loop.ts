// The baseline of the queue push benchmark: a process that posts a fixed body with `fetch` from concurrent loops. For
// each line on its standard input, it runs for that many seconds and then prints a line.

const [url, concurrency, bodyBytes] = process.argv.slice(2)
const body = new Uint8Array(Number(bodyBytes)).fill(0x61)

for await (const line of console) {
  const endMs = performance.now() + Number(line) * 1_000
  const post = async (): Promise<void> => {
    while (performance.now() < endMs) await (await fetch(url, { method: 'POST', body, proxy: '' })).arrayBuffer()
  }
  await Promise.all(Array.from({ length: Number(concurrency) }, post))
  console.log('done')
}

export {}
