// The tests of the latest release that fail against this build, each with the wrong result that it encoded. A listed
// test must fail. Empty the lists after a release.

export const EXPECTED_FAILURES: Record<'conformance' | 'client' | 'client-python', Record<string, string>> = {
  conformance: {
    'executable > the broker serves the AsyncAPI document from the repository, including WebSocket messages and stream events':
      'It expects the exact document of its own version, which rules out additions.',
    'executable > the broker serves the OpenAPI document from the repository and has a route for each documented operation':
      'It expects the exact document of its own version, which rules out additions.',
  },
  client: {},
  'client-python': {},
}
