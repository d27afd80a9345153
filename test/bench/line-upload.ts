// Streams one long chunked NDJSON upload over a raw socket, as fast as the broker accepts it and without buffering it.

import { ndjsonBody } from './payloads.ts'

const UPLOAD_TIMEOUT_MS = 300_000

export class LineUpload {
  /**
   * Sends complete blocks of lines until `bytes` is reached. Resolves with the number of records acknowledged and lines
   * sent.
   */
  static send(port: number, path: string, bytes: number): Promise<{ count: number; lines: number }> {
    const block = Buffer.from(ndjsonBody())
    const chunk = Buffer.concat([Buffer.from(`${block.length.toString(16)}\r\n`), block, Buffer.from('\r\n')])
    const head = `POST ${path} HTTP/1.1\r\nhost: 127.0.0.1\r\ncontent-type: application/x-ndjson\r\ntransfer-encoding: chunked\r\n\r\n`
    const blocks = Math.ceil(bytes / block.length)
    let sent = 0
    let pending: Uint8Array = Buffer.from(head)
    let reply = ''
    return new Promise((resolve, reject) => {
      setTimeout(() => reject(new Error(`the upload took over ${UPLOAD_TIMEOUT_MS} ms`)), UPLOAD_TIMEOUT_MS).unref()
      const pump = (socket: Bun.Socket<undefined>): void => {
        for (;;) {
          if (pending.length > 0) {
            pending = pending.subarray(Math.max(0, socket.write(pending)))
            if (pending.length > 0) return
          }
          if (sent > blocks) return
          pending = sent === blocks ? Buffer.from('0\r\n\r\n') : chunk
          sent++
        }
      }
      const socket = {
        open: pump,
        drain: pump,
        data: (open: Bun.Socket<undefined>, data: Buffer) => {
          reply += data.toString()
          const end = reply.indexOf('\r\n\r\n')
          const length = Number(/content-length: (\d+)/i.exec(reply)?.[1])
          if (end < 0 || Buffer.byteLength(reply) < end + 4 + length) return
          if (!reply.startsWith('HTTP/1.1 200')) return reject(new Error(reply))
          const { count } = JSON.parse(reply.slice(end + 4)) as { count: number }
          resolve({ count, lines: blocks * 1_000 })
          open.end()
        },
        error: (_: unknown, error: Error) => reject(error),
        close: () => reject(new Error(`the upload was cut off: ${reply}`)),
      }
      Bun.connect<undefined>({ hostname: '127.0.0.1', port, socket }).catch(reject)
    })
  }
}
