package main

import (
	"bufio"
	"fmt"
)

const (
	redisPipelineCommands = 1000
	redisPipelinesMax     = 4
)

type redisDriver struct{}

// xaddPrefix returns the bytes of an XADD command up to its value.
func xaddPrefix() []byte {
	return fmt.Appendf(nil, "*5\r\n$4\r\nXADD\r\n$%d\r\n%s\r\n$1\r\n*\r\n$1\r\nv\r\n$%d\r\n",
		len(spec.Topic), spec.Topic, spec.RecordBytes)
}

// readRedisReply reads one RESP2 reply and calls onString for each bulk string in it.
func readRedisReply(s *socket, onString func([]byte)) error {
	line, err := s.readLine()
	if err != nil {
		return err
	}
	switch line[0] {
	case '-':
		return fmt.Errorf("command failed: %s", line[1:])
	case '*':
		for remaining := parseInt(line[1:]); remaining > 0 && err == nil; remaining-- {
			err = readRedisReply(s, onString)
		}
	case '$':
		length := parseInt(line[1:])
		if line, err = s.readBytes(length + len("\r\n")); err == nil {
			onString(line[:length])
		}
	}
	return err
}

func ignoreString([]byte) {}

func (redisDriver) connect(s *socket, _ target) (sender, error) {
	command := xaddPrefix()
	prefixBytes := len(command)
	return func(value []byte) error {
		command = append(append(command[:prefixBytes], value...), "\r\n"...)
		if _, err := s.Write(command); err != nil {
			return err
		}
		return readRedisReply(s, ignoreString)
	}, nil
}

func (redisDriver) producer() (func([]byte), func()) {
	s := must(dial(spec.Targets[0], workloadTimeout))
	writer := bufio.NewWriterSize(s, 1<<20)
	prefix := xaddPrefix()
	inFlight := 0
	drainTo := func(limit int) {
		check(writer.Flush()) // Also reports the errors of earlier writes.
		for ; inFlight > limit; inFlight-- {
			check(readRedisReply(s, ignoreString))
		}
	}
	add := func(value []byte) {
		writer.Write(prefix)
		writer.Write(value)
		writer.WriteString("\r\n")
		if inFlight++; inFlight%redisPipelineCommands == 0 {
			drainTo((redisPipelinesMax - 1) * redisPipelineCommands)
		}
	}
	return add, func() { drainTo(0) }
}

func (redisDriver) scan(onRecord func([]byte) bool) {
	s := must(dial(spec.Targets[0], workloadTimeout))
	defer s.Close()
	lastID := []byte("0")
	for wantsMore := true; wantsMore; {
		must(fmt.Fprintf(s, "XREAD COUNT 1000 BLOCK 0 STREAMS %s %s\r\n", spec.Topic, lastID))
		// The reply has the stream's name, followed by an id, a field name and a value for each entry.
		position := -1
		check(readRedisReply(s, func(text []byte) {
			switch position % 3 {
			case 0:
				lastID = append(lastID[:0], text...)
			case 2:
				wantsMore = wantsMore && onRecord(text)
			}
			position++
		}))
	}
}

func (d redisDriver) tail(onRecord func([]byte)) {
	scanForever(d, onRecord)
}

func (redisDriver) createTopic() ([]int, error) {
	return []int{1}, nil // The first XADD creates the stream.
}

func (redisDriver) deleteTopic() error {
	s := must(dial(spec.Targets[0], workloadTimeout))
	// FLUSHALL also removes the keys of a BullMQ queue.
	must(fmt.Fprint(s, "FLUSHALL SYNC\r\n"))
	return readRedisReply(s, ignoreString)
}
