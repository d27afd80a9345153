// The header that marks a request as forwarded by another broker and identifies its caller. Such a request is never
// forwarded again.

export const FORWARDED_HEADER = 'naru-passed-on'
/**
 * The header value that indicates that the forwarding broker created the topic for this request. The response must then
 * report the creation. Other values do not affect the response.
 */
export const FORWARDED_HEADER_VALUE_TOPIC_CREATED = 'created'
