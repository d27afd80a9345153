// Yields to the event loop so that responses can be handled. Avoids timers, which browsers delay by several
// milliseconds, unless the host has no other means.

export function yieldToEventLoop(): Promise<void> {
  const { setImmediate } = globalThis as { setImmediate?: (run: () => void) => unknown }
  return new Promise<void>((resolve) => {
    if (setImmediate !== undefined) {
      setImmediate(resolve)
      return
    }
    const { port1, port2 } = new MessageChannel()
    port1.onmessage = () => {
      port1.close()
      resolve()
    }
    port2.postMessage(null)
  }).catch(() => new Promise((resolve) => setTimeout(resolve)))
}
