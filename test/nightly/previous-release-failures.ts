// The tests of the latest release that fail against this build, each with the wrong result that it encoded. A listed
// test must fail. Empty the lists after a release.

const STRICT_POSITION = 'Its schema of a position event rules out added fields, such as caughtUp.'

export const EXPECTED_FAILURES: Record<'conformance' | 'client' | 'client-python', Record<string, string>> = {
  conformance: {
    'executable > a stream with an out-of-range cursor sends a reset event instead of failing': STRICT_POSITION,
    'executable > an event stream delivers only records with one of the requested tags': STRICT_POSITION,
    'executable > an event stream starts at the Last-Event-ID header if present, otherwise at the "cursor" parameter, otherwise at the "from" parameter':
      STRICT_POSITION,
    'executable > every records endpoint returns an event stream if the client accepts text/event-stream':
      STRICT_POSITION,
    'executable > the broker serves the AsyncAPI document from the repository, including WebSocket messages and stream events':
      'It expects the exact document of its own version, which rules out additions.',
    'executable > the broker serves the OpenAPI document from the repository and has a route for each documented operation':
      'It expects the exact document of its own version, which rules out additions.',
  },
  client: {},
  'client-python': {},
}
