package main

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httputil"
	"time"
)

type naruDriver struct{}

func (naruDriver) connect(s *socket, to target) (sender, error) {
	if spec.UsesWebSocket {
		return connectWebSocket(s, to)
	}
	path := "/v1/topics/" + spec.Topic + "/records"
	if spec.Partitions > 1 {
		path = fmt.Sprintf("/v1/topics/%s/partitions/%d/records", spec.Topic, to.Partition)
	}
	request := fmt.Appendf(nil, "POST %s HTTP/1.1\r\nHost: %s\r\nContent-Type: text/plain\r\nContent-Length: %d\r\n\r\n",
		path, to.address(), spec.RecordBytes)
	headBytes := len(request)
	return func(value []byte) error {
		request = append(request[:headBytes], value...)
		if _, err := s.Write(request); err != nil {
			return err
		}
		return readHTTPResponse(s)
	}, nil
}

func (naruDriver) connectToKeys(s *socket, to target) (func(int, []byte) error, func(int) error) {
	const head = " /v1/topics/%s/keys/k%d HTTP/1.1\r\nHost: %s\r\n"
	address := to.address()
	var request []byte
	call := func() error {
		must(s.Write(request))
		return readHTTPResponse(s)
	}
	put := func(key int, value []byte) error {
		request = fmt.Appendf(request[:0], "PUT"+head+"Content-Type: text/plain\r\nContent-Length: %d\r\n\r\n%s",
			spec.Topic, key, address, len(value), value)
		return call()
	}
	get := func(key int) error {
		request = fmt.Appendf(request[:0], "GET"+head+"\r\n", spec.Topic, key, address)
		return call()
	}
	return put, get
}

func (naruDriver) connectWorker(s *socket, to target) func() error {
	const request = "%s /v1/topics/%s/queues/%s%s HTTP/1.1\r\nHost: %s\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s"
	call := func(method, action, body string) error {
		must(fmt.Fprintf(s, request, method, spec.Topic, spec.Queue, action, to.address(), len(body), body))
		return readHTTPResponse(s)
	}
	// The coordinator of a new cluster may still be loading.
	for attempt := 0; attempt < 100 && call("PUT", "", "{}") != nil; attempt++ {
		time.Sleep(50 * time.Millisecond)
	}
	return func() error {
		check(call("POST", "/receive?wait=10s", ""))
		_, rest, _ := bytes.Cut(s.scratch, []byte(`"receipt":"`))
		receipt, _, _ := bytes.Cut(rest, []byte(`"`))
		return call("POST", "/ack", `{"receipts":["`+string(receipt)+`"]}`)
	}
}

// readHTTPResponse skips one response, and returns an error unless its status is 200. It uses less CPU than net/http,
// which would take time from the server on a small machine.
func readHTTPResponse(s *socket) error {
	line, err := s.readLine()
	isOK := bytes.HasPrefix(line, []byte("HTTP/1.1 200"))
	bodyBytes, isChunked := 0, false
	for err == nil && len(line) > 0 {
		line, err = s.readLine()
		isChunked = isChunked || bytes.HasSuffix(line, []byte(": chunked"))
		if name, value, _ := bytes.Cut(line, []byte(":")); bytes.EqualFold(name, []byte("content-length")) {
			bodyBytes = parseInt(value)
		}
	}
	if err != nil {
		return err
	}
	body, err := s.readBytes(bodyBytes)
	if isChunked {
		body = must(io.ReadAll(httputil.NewChunkedReader(s.reader)))
		s.scratch = body
		_, err = s.readLine()
	}
	if err == nil && !isOK {
		return fmt.Errorf("request failed: %s", body)
	}
	return err
}

// tail passes each line of the NDJSON stream to onRecord. The line contains the record's value.
func (naruDriver) tail(onRecord func([]byte)) {
	url := fmt.Sprintf("http://%s/v1/topics/%s/records?follow=true", spec.Targets[0].address(), spec.Topic)
	request := must(http.NewRequest(http.MethodGet, url, nil))
	request.Header.Set("Accept", "application/x-ndjson")
	transport := http.Transport{DisableCompression: true}
	response := must(transport.RoundTrip(request))
	lines := bufio.NewScanner(response.Body)
	for lines.Scan() {
		onRecord(lines.Bytes())
	}
	log.Fatalf("the record stream ended (status %d): %v", response.StatusCode, lines.Err())
}
