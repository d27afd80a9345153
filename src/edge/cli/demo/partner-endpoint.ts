// The HTTP endpoint to which the demo's push queue delivers. It rejects some requests, so that the console has failed
// deliveries to show.

/** Starts the endpoint on a free loopback port and returns its URL. It runs until the process exits. */
export function startPartnerEndpoint(isRejected: (orderId: number) => boolean): string {
  const server = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    async fetch(request) {
      const order = (await request.json().catch(() => null)) as { id?: unknown } | null
      if (typeof order?.id !== 'number' || !isRejected(order.id)) return Response.json({ accepted: true })
      const message = `Order ${order.id} has no shipping address`
      return Response.json({ error: 'missing_address', message }, { status: 422 })
    },
  })
  server.unref()
  return `${server.url.origin}/shipments`
}
