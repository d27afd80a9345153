// What a Go client of openapi-generator does first: produce, read, be a member of a group, and be refused.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"

	"naru.test/generated/naru"
)

func must(isGood bool, said ...any) {
	if !isGood {
		panic(fmt.Sprintf("%+v", said))
	}
}

func main() {
	const name = "generator-go"
	ctx := context.Background()
	configuration := naru.NewConfiguration()
	configuration.Servers = naru.ServerConfigurations{{URL: os.Args[1]}}
	client := naru.NewAPIClient(configuration)

	records := []naru.RecordIn{}
	for i := 0; i < 3; i++ {
		records = append(records, naru.RecordIn{Key: naru.PtrString(fmt.Sprintf("k%d", i)), Value: fmt.Sprintf("v%d", i)})
	}
	produced, _, err := client.RecordsAPI.Produce(ctx, name).ProduceBody(naru.ProduceBody{Records: records}).Execute()
	must(err == nil && produced.Count == 3, err, produced)

	fetched, _, err := client.RecordsAPI.Fetch(ctx, name).Execute()
	must(err == nil && len(fetched.Records) == 3, err, fetched)
	last := fetched.Records[2]
	must(*last.Key == "k2" && last.Value == "v2" && int64(last.AppendedAt) > 1<<32, last)

	_, _, err = client.GroupsAPI.JoinGroup(ctx, name, "m").GroupJoin(naru.GroupJoin{Topics: []string{name}}).Execute()
	must(err == nil, err)
	polled, _, err := client.GroupsAPI.Poll(ctx, name, "m").Wait("10s").Execute()
	must(err == nil && len(polled.Records) == 3, err, polled)
	again, _, err := client.GroupsAPI.Poll(ctx, name, "m").Commit(polled.Cursor).Execute()
	must(err == nil && len(again.Records) == 0, err, again)

	topic, _, err := client.TopicsAPI.GetTopic(ctx, name).Execute()
	must(err == nil && topic.Topic == name, err, topic)
	_, _, err = client.TopicsAPI.GetTopic(ctx, "none").Execute()
	var refused *naru.GenericOpenAPIError
	must(errors.As(err, &refused), err)
	problem, isProblem := refused.Model().(naru.Problem)
	must(isProblem && problem.Code == "unknown-topic", refused)
}
