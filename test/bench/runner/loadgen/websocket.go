package main

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
)

const (
	opcodeText  = 1
	opcodeClose = 8
	finalFrame  = 0x80
	maskedFrame = 0x80
	// This length byte announces a length of two bytes. The next value announces one of eight.
	twoByteLength = 126
)

// connectWebSocket returns a sender that writes each record in its own `produce` message of Naru's WebSocket API.
func connectWebSocket(s *socket, to target) (sender, error) {
	must(fmt.Fprintf(s, "GET /v1/ws HTTP/1.1\r\nHost: %s\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"+
		"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: bmFydS1jb21wYXJlLXJ1bg==\r\n\r\n", to.address()))
	line, err := s.readLine()
	if err == nil && !bytes.HasPrefix(line, []byte("HTTP/1.1 101")) {
		return nil, fmt.Errorf("WebSocket upgrade failed: %s", line)
	}
	for err == nil && len(line) > 0 {
		line, err = s.readLine()
	}
	message := fmt.Appendf(nil, `{"op":"produce","id":"p","topic":%q,"records":[{"value":"`, spec.Topic)
	prefixBytes := len(message)
	var frame []byte
	return func(value []byte) error {
		message = append(append(message[:prefixBytes], value...), `"}]}`...)
		frame = appendTextFrame(frame[:0], message)
		if _, err := s.Write(frame); err != nil {
			return err
		}
		return readProducedMessage(s)
	}, err
}

func appendTextFrame(frame, message []byte) []byte {
	if len(message) < twoByteLength {
		frame = append(frame, finalFrame|opcodeText, maskedFrame|byte(len(message)))
	} else {
		frame = append(frame, finalFrame|opcodeText, maskedFrame|twoByteLength)
		frame = binary.BigEndian.AppendUint16(frame, uint16(len(message)))
	}
	frame = binary.BigEndian.AppendUint32(frame, rand.Uint32())
	mask := [4]byte(frame[len(frame)-4:])
	for i, b := range message {
		frame = append(frame, b^mask[i%4])
	}
	return frame
}

// readProducedMessage skips other messages, such as the greeting and heartbeats.
func readProducedMessage(s *socket) error {
	for {
		head, err := s.readBytes(2)
		if err != nil {
			return err
		}
		opcode, length := head[0]&0x0f, int(head[1])
		if length > twoByteLength {
			return fmt.Errorf("unexpected frame of 64 KiB or more")
		}
		if length == twoByteLength {
			length = int(binary.BigEndian.Uint16(must(s.readBytes(2))))
		}
		message, err := s.readBytes(length)
		if err != nil || bytes.HasPrefix(message, []byte(`{"op":"produced"`)) {
			return err
		}
		if opcode == opcodeClose || bytes.Contains(message, []byte(`"op":"error"`)) {
			return fmt.Errorf("produce message failed: %s", message)
		}
	}
}
