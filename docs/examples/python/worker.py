from naru_client import Worker


def ship(job):
    print("shipping", job.value["item"], flush=True)
    return {"shipped": job.value["item"]}


Worker("orders", "ship").run(ship)
