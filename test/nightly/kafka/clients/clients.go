// franz-go, Sarama and kafka-go behind the line protocol of client-process.ts.
package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"fmt"
	"os"
	"strings"

	"github.com/IBM/sarama"
	kafkago "github.com/segmentio/kafka-go"
	kafkagoplain "github.com/segmentio/kafka-go/sasl/plain"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

var (
	ctx       = context.Background()
	brokers   = strings.Split(os.Getenv("KAFKA_BROKERS"), ",")
	apiKey    = os.Getenv("NARU_KEY")
	follows   = os.Args[2] == "follow"
	tlsConfig *tls.Config
)

var commands = map[string]func(topic, argument string){
	"franz-go produce": franzProduce, "franz-go consume": franzConsume, "franz-go follow": franzConsume,
	"sarama produce": saramaProduce, "sarama consume": saramaConsume, "sarama follow": saramaConsume,
	"kafka-go produce": kafkaGoProduce, "kafka-go consume": kafkaGoConsume, "kafka-go follow": kafkaGoConsume,
}

func main() {
	if path := os.Getenv("KAFKA_CA"); path != "" {
		tlsConfig = &tls.Config{RootCAs: x509.NewCertPool()}
		tlsConfig.RootCAs.AppendCertsFromPEM(must(os.ReadFile(path)))
	}
	commands[os.Args[1]+" "+os.Args[2]](os.Args[3], os.Args[4])
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func sendBatches[Record any](build func(key, value, header []byte) Record, send func([]Record) error) {
	decode := func(field string) []byte {
		if field == "-" {
			return nil
		}
		return must(hex.DecodeString(field))
	}
	var batch []Record
	lines := bufio.NewScanner(os.Stdin)
	lines.Buffer(nil, 4<<20)
	for lines.Scan() {
		if fields := strings.Fields(lines.Text()); len(fields) > 0 {
			batch = append(batch, build(decode(fields[0]), decode(fields[1]), decode(fields[2])))
			continue
		}
		check(send(batch))
		fmt.Println("flushed")
		batch = nil
	}
}

// show returns true for the last record.
func show(partition int32, offset int64, key, value, header []byte) bool {
	encode := func(field []byte) string {
		if field == nil {
			return "-"
		}
		return hex.EncodeToString(field)
	}
	fmt.Println(partition, offset, encode(key), encode(value), encode(header))
	return string(value) == "end"
}

func franzClient(options ...kgo.Opt) *kgo.Client {
	if tlsConfig != nil {
		options = append(options, kgo.DialTLSConfig(tlsConfig), kgo.SASL(plain.Auth{User: "naru", Pass: apiKey}.AsMechanism()))
	}
	return must(kgo.NewClient(append(options, kgo.SeedBrokers(brokers...))...))
}

func franzProduce(topic, codec string) {
	client := franzClient(kgo.ProducerBatchCompression(map[string]kgo.CompressionCodec{
		"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(),
		"lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
	}[codec]))
	sendBatches(func(key, value, header []byte) *kgo.Record {
		return &kgo.Record{Topic: topic, Key: key, Value: value, Headers: []kgo.RecordHeader{{Key: "h", Value: header}}}
	}, func(batch []*kgo.Record) error { return client.ProduceSync(ctx, batch...).FirstErr() })
}

func franzConsume(topic, group string) {
	options := []kgo.Opt{kgo.ConsumeTopics(topic), kgo.ConsumerGroup(group)}
	if follows {
		options = append(options, kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()))
	}
	client := franzClient(options...)
	defer client.Close()
	for {
		fetches := client.PollFetches(ctx)
		// The client reports a lost group session, and then joins again.
		fetches.EachError(func(_ string, _ int32, err error) {
			if follows {
				panic(err)
			}
			fmt.Fprintln(os.Stderr, err)
		})
		for record := range fetches.RecordsAll() {
			if show(record.Partition, record.Offset, record.Key, record.Value, record.Headers[0].Value) {
				check(client.CommitUncommittedOffsets(ctx))
				return
			}
		}
	}
}

func saramaConfig() *sarama.Config {
	config := sarama.NewConfig()
	config.Producer.Return.Successes = true
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	if follows {
		config.Consumer.IsolationLevel, config.Consumer.Offsets.Initial = sarama.ReadCommitted, sarama.OffsetNewest
	}
	if tlsConfig != nil {
		config.Net.TLS.Enable, config.Net.TLS.Config = true, tlsConfig
		config.Net.SASL.Enable, config.Net.SASL.User, config.Net.SASL.Password = true, "naru", apiKey
	}
	return config
}

func saramaProduce(topic, codec string) {
	config := saramaConfig()
	check(config.Producer.Compression.UnmarshalText([]byte(codec)))
	sendBatches(func(key, value, header []byte) *sarama.ProducerMessage {
		headers := []sarama.RecordHeader{{Key: []byte("h"), Value: header}}
		return &sarama.ProducerMessage{Topic: topic, Key: sarama.ByteEncoder(key), Value: sarama.ByteEncoder(value), Headers: headers}
	}, must(sarama.NewSyncProducer(brokers, config)).SendMessages)
}

type saramaHandler struct{ stop func() }

func (saramaHandler) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (saramaHandler) Cleanup(sarama.ConsumerGroupSession) error { return nil }
func (h saramaHandler) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for record := range claim.Messages() {
		session.MarkMessage(record, "")
		if show(record.Partition, record.Offset, record.Key, record.Value, record.Headers[0].Value) {
			h.stop()
		}
	}
	return nil
}

func saramaConsume(topic, group string) {
	consumer := must(sarama.NewConsumerGroup(brokers, group, saramaConfig()))
	running, stop := context.WithCancel(ctx)
	for running.Err() == nil {
		check(consumer.Consume(running, []string{topic}, saramaHandler{stop}))
	}
	check(consumer.Close())
}

func kafkaGoProduce(topic, codec string) {
	writer := &kafkago.Writer{Addr: kafkago.TCP(brokers...), Topic: topic}
	check(writer.Compression.UnmarshalText([]byte(codec)))
	if tlsConfig != nil {
		writer.Transport = &kafkago.Transport{TLS: tlsConfig, SASL: kafkagoplain.Mechanism{Username: "naru", Password: apiKey}}
	}
	sendBatches(func(key, value, header []byte) kafkago.Message {
		return kafkago.Message{Key: key, Value: value, Headers: []kafkago.Header{{Key: "h", Value: header}}}
	}, func(batch []kafkago.Message) error { return writer.WriteMessages(ctx, batch...) })
}

func kafkaGoConsume(topic, group string) {
	config := kafkago.ReaderConfig{Brokers: brokers, Topic: topic, GroupID: group}
	if follows {
		config.StartOffset = kafkago.LastOffset
	}
	if tlsConfig != nil {
		config.Dialer = &kafkago.Dialer{TLS: tlsConfig, SASLMechanism: kafkagoplain.Mechanism{Username: "naru", Password: apiKey}}
	}
	reader := kafkago.NewReader(config)
	defer reader.Close()
	last := map[int]kafkago.Message{}
	for done := false; !done; {
		record := must(reader.FetchMessage(ctx))
		last[record.Partition] = record
		if len(record.Headers) == 0 {
			fmt.Println("marker")
			continue
		}
		done = show(int32(record.Partition), record.Offset, record.Key, record.Value, record.Headers[0].Value)
	}
	for _, record := range last {
		check(reader.CommitMessages(ctx, record))
	}
}
