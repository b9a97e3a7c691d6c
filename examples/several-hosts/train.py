"""Fits a line with PyTorch on several hosts. Every process saves its part of the state with
torch.distributed.checkpoint, and every member marks what its processes wrote as its shard. The
next attempt loads all shards, with any number of members.

usage: torchrun ... train.py STEPS
"""

import os
import sys
from pathlib import Path

import torch
import torch.distributed as dist
import torch.distributed.checkpoint as dcp

SAVE_EVERY = 100  # steps
DIR = Path(os.environ["ENTROPY_CHECKPOINT_DIR"])
FIRST_HERE = os.environ["LOCAL_RANK"] == "0"


def restore(state):
    """Load the last whole checkpoint. PyTorch wants all shards in one directory."""
    if not (DIR / "restored").exists():
        return
    if FIRST_HERE:
        for file in list(DIR.glob("restored/member-*/*")):
            file.rename(DIR / "restored" / file.name)
    dist.barrier()
    dcp.load(state, checkpoint_id=DIR / "restored")


def save(state):
    name = f"step-{state['step']}"
    dcp.save(state, checkpoint_id=DIR / name)  # returns when all processes have written
    if FIRST_HERE:
        (DIR / name).rename(DIR / "ready" / name)


def main(steps):
    line = torch.nn.Linear(1, 1)
    state = {"line": line.state_dict(), "step": 0}
    restore(state)
    model = torch.nn.parallel.DistributedDataParallel(line)
    optimizer = torch.optim.SGD(model.parameters(), lr=0.01)
    print(f"{dist.get_world_size()} processes begin with step {state['step']}", flush=True)
    while state["step"] < steps:
        x = torch.randn(64, 1)
        optimizer.zero_grad()
        torch.nn.functional.mse_loss(model(x), 3 * x + 2).backward()
        optimizer.step()
        state["step"] += 1
        if state["step"] % SAVE_EVERY == 0:
            save(state)
    print(f"y = {line.weight.item():.2f} x + {line.bias.item():.2f}")


if __name__ == "__main__":
    dist.init_process_group("gloo")
    main(int(sys.argv[1]))
    dist.destroy_process_group()  # after the model is gone: Gloo can hang if the model outlives it
