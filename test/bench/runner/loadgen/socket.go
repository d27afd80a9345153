package main

import (
	"bufio"
	"bytes"
	"io"
	"net"
	"slices"
	"strconv"
	"time"
)

// socket is a TCP connection with a read buffer. A slice that it returns is valid until the next read.
type socket struct {
	net.Conn
	reader  *bufio.Reader
	scratch []byte
	// messageLine is the first line of the latest NATS message, which has its reply subject.
	messageLine []byte
}

// dial opens a connection on which all reads and writes fail after the timeout.
func dial(to target, timeout time.Duration) (*socket, error) {
	conn, err := net.DialTimeout("tcp", to.address(), timeout)
	if err != nil {
		return nil, err
	}
	return &socket{Conn: conn, reader: bufio.NewReaderSize(conn, 64<<10)}, conn.SetDeadline(time.Now().Add(timeout))
}

// readLine returns the next line without its terminator.
func (s *socket) readLine() ([]byte, error) {
	line, err := s.reader.ReadSlice('\n')
	return bytes.TrimRight(line, "\r\n"), err
}

func (s *socket) readBytes(length int) ([]byte, error) {
	s.scratch = slices.Grow(s.scratch[:0], length)[:length]
	_, err := io.ReadFull(s.reader, s.scratch)
	return s.scratch, err
}

func parseInt(digits []byte) int {
	return must(strconv.Atoi(string(bytes.TrimSpace(digits))))
}
