# Sidekiq, which reads REDIS_URL itself. driver.py describes the interface to the test.

require "sidekiq"
require "sidekiq/api"
require_relative "sentinel"

if ENV.key?("SENTINELS")
  Sidekiq.configure_client { |config| config.redis = sentinel_options }
  Sidekiq.configure_server { |config| config.redis = sentinel_options }
end

class Square
  include Sidekiq::Worker

  def perform(number)
    File.write(ENV.fetch("DONE"), "#{number}\n", mode: "a")
  end
end

# The heartbeat of the worker registers its process and stores its counters.
def finish(count)
  600.times do
    return if Sidekiq::ProcessSet.new.size.positive? && Sidekiq::Stats.new.processed.positive?

    sleep 0.1
  end
  raise "no heartbeat after #{count} jobs"
end

unless Sidekiq.server?
  $stdout.sync = true
  $stdin.each_line do |line|
    name, number = line.split
    name == "send" ? Square.perform_async(Integer(number)) : finish(number)
    puts "ok"
  rescue StandardError => e
    warn e.full_message
    puts "error #{e.inspect}"
  end
end
