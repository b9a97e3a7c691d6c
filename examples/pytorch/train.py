"""Train a small network, and save a checkpoint whenever Entropy asks for one."""

import argparse
import hashlib
import os
import signal
import sys
from pathlib import Path

import torch
from torch import nn

SAMPLES, BATCH = 4096, 64


class Requests:
    """Records signals. The loop acts on them between two steps, when its state is consistent."""

    def __init__(self) -> None:
        self.save = self.stop = False
        signal.signal(signal.SIGUSR1, self.handle)
        signal.signal(signal.SIGTERM, self.handle)

    def handle(self, number: int, _frame: object) -> None:
        self.save = True
        self.stop = self.stop or number == signal.SIGTERM


def batch_of(step: int) -> torch.Tensor:
    """Return the sample indices of a step. They depend on nothing but its number."""
    epoch, position = divmod(step * BATCH, SAMPLES)
    order = torch.randperm(SAMPLES, generator=torch.Generator().manual_seed(epoch))
    return order[position : position + BATCH]


def train(steps: int, directory: Path) -> nn.Module:
    """Train from the restored checkpoint, or from the beginning."""
    torch.manual_seed(0)
    inputs = torch.randn(SAMPLES, 32)
    labels = (inputs @ torch.randn(32, 10)).sin().argmax(dim=1)
    model = nn.Sequential(nn.Linear(32, 256), nn.ReLU(), nn.Dropout(0.1), nn.Linear(256, 256), nn.ReLU(), nn.Linear(256, 10))
    optimizer = torch.optim.AdamW(model.parameters(), lr=1e-3)
    scheduler = torch.optim.lr_scheduler.CosineAnnealingLR(optimizer, steps)

    step = 0
    if (directory / "restored/state.pt").exists():
        state = torch.load(directory / "restored/state.pt")
        model.load_state_dict(state["model"])
        optimizer.load_state_dict(state["optimizer"])
        scheduler.load_state_dict(state["scheduler"])
        torch.set_rng_state(state["rng"])
        step = state["step"]
    print(f"starting at step {step}", flush=True)

    requests = Requests()
    while step < steps:
        batch = batch_of(step)
        loss = nn.functional.cross_entropy(model(inputs[batch]), labels[batch])
        optimizer.zero_grad()
        loss.backward()
        optimizer.step()
        scheduler.step()
        step += 1

        if requests.save:
            requests.save = False
            state = {
                "model": model.state_dict(),
                "optimizer": optimizer.state_dict(),
                "scheduler": scheduler.state_dict(),
                "rng": torch.get_rng_state(),
                "step": step,
            }
            torch.save(state, directory / "state.pt")
            os.replace(directory / "state.pt", directory / "ready/state.pt")
            print(f"saved step {step}, loss {loss.item():.4f}", flush=True)
            if requests.stop:
                sys.exit(128 + signal.SIGTERM)
    return model


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--steps", type=int, default=20_000)
    args = parser.parse_args()
    torch.set_num_threads(1)  # the number of threads changes how sums are rounded
    torch.use_deterministic_algorithms(True)

    model = train(args.steps, Path(os.environ["ENTROPY_CHECKPOINT_DIR"]))
    torch.save(model.state_dict(), "model.pt")
    weights = repr([p.tolist() for p in model.parameters()])
    print("weights", hashlib.sha256(weights.encode()).hexdigest())


if __name__ == "__main__":
    main()
