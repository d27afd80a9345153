// Tracks the requests that were sent to other brokers and still await a response. It allocates request ids, matches
// responses to requests, and removes the requests that can no longer be answered.

export class PendingRequests<Request extends { readonly to: number }> {
  readonly #requests = new Map<number, Request>()
  #nextId: number

  /** If `firstId` is random, a late response to a previous process is unlikely to match a new request. */
  constructor(firstId: number) {
    this.#nextId = firstId
  }

  get size(): number {
    return this.#requests.size
  }

  /** Returns an id that this table has not returned before. */
  allocateId(): number {
    return this.#nextId++
  }

  /** Registers a request to broker `request.to`. It stays registered until it is removed. */
  add(id: number, request: Request): void {
    this.#requests.set(id, request)
  }

  get(id: number): Request | undefined {
    return this.#requests.get(id)
  }

  /** Returns the request that a response belongs to, or undefined if no request `id` to broker `from` is pending. */
  matchResponse(from: number, id: number): Request | undefined {
    const request = this.#requests.get(id)
    return request?.to === from ? request : undefined
  }

  remove(id: number): void {
    this.#requests.delete(id)
  }

  /** Removes the requests to every broker for which `isLost` returns true, and returns them, oldest first. */
  removeLost(isLost: (nodeId: number, request: Request) => boolean): Request[] {
    const lost: Request[] = []
    for (const [id, request] of this.#requests) {
      if (!isLost(request.to, request)) continue
      this.#requests.delete(id)
      lost.push(request)
    }
    return lost
  }
}
