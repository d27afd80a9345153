// The tests of the latest release that fail against this build, each with the wrong result that it encoded. A listed
// test must fail. Empty the lists after a release.

export const EXPECTED_FAILURES: Record<'conformance' | 'client', Record<string, string>> = {
  conformance: {
    'executable > rejects a new group if the broker has reached its group limit': 'The limit is higher.',
    'executable > rejects invalid and internal topic names without creating a topic':
      'The name of an ordinary topic can start with two underscores.',
    'executable > the broker serves the OpenAPI document from the repository and has a route for each documented operation':
      'It expects the exact document of its own version, which rules out additions.',
  },
  client: {},
}
