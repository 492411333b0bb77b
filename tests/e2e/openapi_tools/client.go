// Uses the node at the URL in its argument through the generated package.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"reflect"
	"strings"
	"time"

	api "example.com/shop/peercron"
)

var ctx = context.Background()

func must[T any](value T, _ *http.Response, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func main() {
	config := api.NewConfiguration()
	config.Servers[0].URL = os.Args[1]
	client := api.NewAPIClient(config)
	runJob(client)
	takeLock(client)
	workQueue(client)
	readAll(client)
	must(0, nil, json.Unmarshal([]byte(`{"lock": "a/b", "released": 1, "of_a_later_release": 1}`), &api.Released{}))
}

func runJob(client *api.APIClient) {
	job := api.NewJobPut()
	job.SetShell("echo hello $PEERCRON_PARAM_WHO")
	job.SetSchedule("0 2 29 2 *")
	fmt.Println("job", must(client.JobsAPI.PutJob(ctx, "greet").JobPut(*job).Execute()).Key)
	body := api.RunBody{Params: map[string]api.RunBodyParamsValue{"who": {String: api.PtrString("world")}}}
	started := must(client.JobsAPI.RunJob(ctx, "greet").RunBody(body).Execute())
	for range 600 {
		run := must(client.RunsAPI.GetRun(ctx, started.RunId.Id).Execute())
		if run.FinishedAt.Get() != nil {
			fmt.Println("run", run.State, strings.TrimSpace(run.GetOutputTail()))
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
}

func takeLock(client *api.APIClient) {
	acquire := client.LocksAPI.AcquireLock(ctx, "default", "mail")
	body := api.NewAcquireBody("a")
	body.SetTtl(api.AcquireBodyTtl{String: api.PtrString("5m")})
	grant := must(acquire.AcquireBody(*body).Execute())
	_, _, err := acquire.AcquireBody(*api.NewAcquireBody("b")).Execute()
	fmt.Println("second owner", err.(*api.GenericOpenAPIError).Model().(api.Problem).Code)
	release := client.LocksAPI.ReleaseLock(ctx, "default", "mail").TokenBody(*api.NewTokenBody(grant.Token))
	fmt.Println("released", must(release.Execute()).Lock)
}

func workQueue(client *api.APIClient) {
	queues, item := client.QueuesAPI, api.ItemBody{Payload: map[string]string{"to": "ada"}}
	must(queues.PutItem(ctx, "default", "mail").ItemBody(item).Execute())
	delivery := must(queues.ReceiveItems(ctx, "default", "mail").ReceiveBody(*api.NewReceiveBody()).Execute())
	payload, _ := json.Marshal(delivery.Items[0].Payload)
	fmt.Println("received", string(payload))
	must(queues.AckItems(ctx, "default", "mail").AckItemsBody(*api.NewAckItemsBody(delivery.GetToken())).Execute())
	fmt.Println("left", must(queues.GetQueue(ctx, "default", "mail").Execute()).Items)
}

// readAll calls each Get… and List… that needs no argument, and prints those whose answer the package cannot decode.
func readAll(client *api.APIClient) {
	services, decoded := reflect.ValueOf(client).Elem(), 0
	for i := range services.NumField() {
		service := services.Field(i)
		for m := 0; service.CanInterface() && m < service.NumMethod(); m++ {
			name, method := service.Type().Method(m).Name, service.Method(m)
			reads := strings.HasPrefix(name, "Get") || strings.HasPrefix(name, "List")
			if !reads || strings.HasSuffix(name, "Execute") || method.Type().NumIn() != 1 {
				continue
			}
			results := method.Call([]reflect.Value{reflect.ValueOf(ctx)})[0].MethodByName("Execute").Call(nil)
			response, err := results[len(results)-2].Interface().(*http.Response), results[len(results)-1]
			if err.IsNil() {
				decoded++
			} else if response != nil && response.StatusCode == http.StatusOK {
				fmt.Println(name, err)
			}
		}
	}
	if decoded < 20 {
		fmt.Println("decoded only", decoded)
	}
}
