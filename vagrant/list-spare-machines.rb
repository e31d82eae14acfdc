# Loads a user's Vagrantfile, and prints the machines that have `autostart: false`, which no command
# of Vagrant shows. The lines look like those of --machine-readable.
load ENV.fetch("SPLITBRAIN_LISTED_VAGRANTFILE")

at_exit do
  ObjectSpace.each_object(Vagrant::Vagrantfile) do |vagrantfile|
    vagrantfile.machine_names_and_options.each do |name, options|
      puts "0,#{name},autostart,false" unless options.fetch(:autostart, true)
    end
  end
end
