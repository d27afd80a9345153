// The tests of the latest release that fail against this build, each with the wrong result that it encoded. A listed
// test must fail. Empty the lists after a release.

export const EXPECTED_FAILURES: Record<'conformance' | 'client' | 'client-python', Record<string, string>> = {
  conformance: {
    'executable > the broker serves the AsyncAPI document from the repository, including WebSocket messages and stream events':
      'It expects the exact document of its own version, which rules out additions.',
    'executable > the broker serves the OpenAPI document from the repository and has a route for each documented operation':
      'It expects the exact document of its own version, which rules out additions.',
    'executable > every link in the manual and the runbooks resolves to an existing page and anchor':
      'It expects every page of its own manual, including one on the internals that has moved beside its test.',
    'executable > redelivers a failed record through the retry topic and dead-letters it after attemptsMax failures':
      'It expects the exact headers of a dead letter, which rules out the added one by which an erasure finds the copy.',
    'executable > rejects a request with a header of 20 KB and closes the connection':
      'It expects the refusal of headers as large as those of a login proxy, which locked out a user with many groups.',
  },
  client: {},
  'client-python': {},
}
