package naru

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"strings"
	"time"
)

// Object is a JSON object in a request.
type Object = map[string]any

type Record struct {
	Topic, Receipt    string
	Partition, Offset int64
	Value             json.RawMessage
}

type Error struct {
	Code, Detail string
	Retryable    bool
}

func (e *Error) Error() string { return e.Code + ": " + e.Detail }

// HasCode reports whether err is an Error with the given code.
func HasCode(err error, code string) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Code == code
}

type Client struct {
	server, key string
	http        *http.Client
}

// New creates a client from the environment variables.
func New() (*Client, error) {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	c := &Client{server: "http://localhost:7070", http: &http.Client{Transport: transport, Timeout: 30 * time.Second}}
	if server := os.Getenv("NARU_SERVER"); server != "" {
		c.server = strings.TrimRight(server, "/")
	}
	if path := os.Getenv("NARU_KEY_FILE"); path != "" {
		key, err := readSetting(path)
		if err != nil {
			return nil, err
		}
		c.key = strings.TrimSpace(string(key))
	}
	if path := os.Getenv("NARU_CA"); path != "" {
		roots := x509.NewCertPool()
		if pem, err := readSetting(path); err != nil || !roots.AppendCertsFromPEM(pem) {
			return nil, errors.New(path + " is not a readable PEM certificate file")
		}
		transport.TLSClientConfig = &tls.Config{RootCAs: roots}
	}
	return c, nil
}

// readSetting returns the contents of a file, or of the variable that "env:NAME" names.
func readSetting(path string) ([]byte, error) {
	content, err := os.ReadFile(path)
	if err == nil || !strings.HasPrefix(path, "env:") {
		return content, err
	}
	if value := os.Getenv(strings.TrimPrefix(path, "env:")); value != "" {
		return []byte(value), nil
	}
	return nil, errors.New(`the variable after "env:" is not set or is empty`)
}

// Call sends a request and decodes the response into result, unless that is nil.
// It retries temporary failures for two minutes. Once stopping has ended, the call has ten more seconds.
func (c *Client) Call(stopping context.Context, method, path string, body Object, result any) error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	release := context.AfterFunc(stopping, func() { time.AfterFunc(10*time.Second, cancel) })
	defer release()
	return c.retry(ctx, method, path, body, result)
}

func (c *Client) retry(ctx context.Context, method, path string, body Object, result any) error {
	header := http.Header{"Content-Type": {"application/json"}}
	if c.key != "" {
		header.Set("Authorization", "Bearer "+c.key)
	}
	if strings.HasSuffix(path, "/records") {
		header.Set("Idempotency-Key", rand.Text()) // A retry does not store the records again.
	}
	if strings.Contains(path, "/receive?") {
		host, _ := os.Hostname()
		header.Set("Naru-Receiver", fmt.Sprint(host, ":", os.Getpid())) // Shown in the console and in the attempt history.
	}
	for delay := 100 * time.Millisecond; ; delay = min(2*delay, 2*time.Second) {
		err := c.send(ctx, method, path, header, body, result)
		if e, ok := errors.AsType[*Error](err); !ok || !e.Retryable || ctx.Err() != nil {
			return err
		}
		log.Printf("retrying %s %s: %v", method, path, err)
		select {
		case <-ctx.Done():
			return err
		case <-time.After(delay):
		}
	}
}

func (c *Client) send(ctx context.Context, method, path string, header http.Header, body Object, result any) error {
	var data bytes.Buffer
	if body != nil {
		if err := json.NewEncoder(&data).Encode(body); err != nil {
			return err
		}
	}
	request, err := http.NewRequestWithContext(ctx, method, c.server+path, &data)
	if err != nil {
		return err
	}
	request.Header = header
	response, err := c.http.Do(request)
	if err != nil {
		_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
		return &Error{"unreachable", err.Error(), !untrusted}
	}
	defer response.Body.Close()
	content, err := io.ReadAll(response.Body)
	if err != nil {
		return &Error{"unreachable", err.Error(), true}
	}
	if status := response.StatusCode; status >= 300 {
		var problem Error
		if json.Unmarshal(content, &problem) != nil || problem.Code == "" { // Not the broker's response.
			return &Error{"proxy", response.Status, status == 429 || status >= 500}
		}
		return &problem
	}
	if result == nil {
		return nil
	}
	return json.Unmarshal(content, result)
}

// KeepAlive repeats a POST request in the background until stop is called.
// The returned context ends if the broker rejects the request permanently.
func (c *Client) KeepAlive(every time.Duration, path string, body Object) (ctx context.Context, stop func()) {
	ctx, stop = context.WithCancel(context.Background())
	go func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(every):
			}
			attempt, cancel := context.WithTimeout(ctx, every)
			err := c.retry(attempt, "POST", path, body, nil)
			cancel()
			if e, ok := errors.AsType[*Error](err); ok && !e.Retryable {
				log.Printf("POST %s failed: %v", path, err)
				stop()
			}
		}
	}()
	return ctx, stop
}
