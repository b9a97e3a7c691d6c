"""An actor that keeps a running total. It computes each message's numbers as child jobs."""

from model import load, save, simulate

import entropy_fabric

me = entropy_fabric.current()
seen, total = load() or (0, 0)
with me.client.pool(inputs=["model.py"]) as pool:  # a concurrent.futures.Executor
    for message in me.receive(after=seen):
        if message.body == "stop":
            break
        total += sum(pool.map(simulate, message.body))
        message.reply(total)
        save((message.number, total))  # state and position together
print(total)
