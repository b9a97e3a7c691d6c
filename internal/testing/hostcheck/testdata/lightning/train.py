"""Trains a small model: train.py DIR [EPOCH...]. After each EPOCH it waits for Slurm's signal."""

import hashlib
import os
import sys
import time
from pathlib import Path

import pytorch_lightning as pl
import torch
from torch.utils.data import DataLoader, TensorDataset

root = Path(sys.argv[1])


class Model(pl.LightningModule):  # type: ignore[misc]
    def __init__(self) -> None:
        super().__init__()
        self.net = torch.nn.Sequential(torch.nn.Linear(4, 16), torch.nn.Tanh(), torch.nn.Linear(16, 1))
        self.first_step = 0

    def configure_optimizers(self) -> torch.optim.Optimizer:
        return torch.optim.Adam(self.parameters(), lr=0.01)

    def training_step(self, batch: list[torch.Tensor]) -> torch.Tensor:
        return torch.nn.functional.mse_loss(self.net(batch[0]), batch[1])

    def on_train_start(self) -> None:
        self.first_step = self.global_step
        with (root / "starts").open("a") as starts:
            print(self.global_step, file=starts)

    def on_train_epoch_end(self) -> None:
        # Lightning does not restore the position within an epoch.
        if str(self.current_epoch) in sys.argv[2:] and self.global_step > self.first_step:
            print(f"epoch-{self.current_epoch}", os.environ["SLURMD_NODENAME"], flush=True)
            while not self.trainer.received_sigterm:
                time.sleep(0.1)
            sys.exit(1)


root.mkdir(exist_ok=True)
torch.set_num_threads(1)
torch.manual_seed(1)
x = torch.randn(64, 4)
model = Model()
trainer = pl.Trainer(default_root_dir=root, max_epochs=7, accelerator="cpu", enable_progress_bar=False)
trainer.fit(model, DataLoader(TensorDataset(x, x.sum(1, keepdim=True).sin()), batch_size=8))
weights = repr([p.tolist() for p in model.parameters()])
(root / "weights").write_text(hashlib.sha256(weights.encode()).hexdigest())
