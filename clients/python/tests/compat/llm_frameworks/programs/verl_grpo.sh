# Two steps of GRPO. Each GPU has a shard of the policy and a vLLM server.
actor=actor_rollout_ref.actor model=actor_rollout_ref.model rollout=actor_rollout_ref.rollout
python -m verl.trainer.main_ppo algorithm.adv_estimator=grpo \
  trainer.nnodes=2 trainer.n_gpus_per_node=1 trainer.total_training_steps=2 trainer.val_before_train=False trainer.logger=console \
  data.train_files="$PWD/prompts.jsonl" data.val_files="$PWD/prompts.jsonl" data.train_batch_size=4 data.dataloader_num_workers=0 \
  data.max_prompt_length=16 data.max_response_length=8 \
  $model.path="$PWD/model" $model.use_remove_padding=False +$model.override_config.attn_implementation=eager \
  $actor.strategy=fsdp2 $actor.ppo_mini_batch_size=4 $actor.ppo_micro_batch_size_per_gpu=4 $actor.optim.lr=0.01 \
  $actor.use_torch_compile=False $actor.fsdp_config.use_torch_compile=False \
  $rollout.name=vllm $rollout.n=2 $rollout.tensor_model_parallel_size=1 $rollout.enforce_eager=True $rollout.agent.num_workers=1 \
  $rollout.log_prob_micro_batch_size_per_gpu=4 $rollout.checkpoint_engine.update_weights_bucket_megabytes=1 \
  reward.num_workers=1 reward.custom_reward_function.path="$PROGRAMS/rewards.py" transfer_queue.backend.SimpleStorage.num_data_storage_units=2
