// The tests of the latest release that fail against this build, each with the wrong result that it encoded. A listed
// test must fail. Empty the lists after a release.

const HELD_FINAL_JOB = 'It expects a final job to be delivered before its batch has run. The broker now holds it.'

export const EXPECTED_FAILURES: Record<'conformance' | 'client' | 'client-python', Record<string, string>> = {
  conformance: {
    'executable > every link in the manual and the runbooks resolves to an existing page and anchor':
      'It expects links to six pages that were merged into others. Their addresses redirect.',
    'executable > the broker serves the AsyncAPI document from the repository, including WebSocket messages and stream events':
      'It expects the exact document of its own version, which rules out additions.',
    'executable > the broker serves the OpenAPI document from the repository and has a route for each documented operation':
      'It expects the exact document of its own version, which rules out additions.',
  },
  client: {
    'every kind of worker runs a final job after its batch, through crashes and a broker restart':
      'It expects success for other jobs under the id of a finished batch, although none of them is stored.',
    'the producer for naru work keeps a final job out of a push queue':
      'It expects a refusal that is no longer needed, because a push queue now holds a final job.',
    'the producer for naru work puts a final job before its batch, at its level': HELD_FINAL_JOB,
    'the producer for python blocking puts a final job before its batch, at its level': HELD_FINAL_JOB,
    'the producer for typescript puts a final job before its batch, at its level': HELD_FINAL_JOB,
  },
  'client-python': {},
}
