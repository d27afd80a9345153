<?php
// Sends three messages through the Symfony Messenger transport whose DSN is the first argument, and handles them.

use Symfony\Component\EventDispatcher\EventDispatcher;
use Symfony\Component\Messenger\Bridge\AmazonSqs\Transport\AmazonSqsTransportFactory;
use Symfony\Component\Messenger\Envelope;
use Symfony\Component\Messenger\EventListener\StopWorkerOnMessageLimitListener;
use Symfony\Component\Messenger\Handler\HandlersLocator;
use Symfony\Component\Messenger\MessageBus;
use Symfony\Component\Messenger\Middleware\HandleMessageMiddleware;
use Symfony\Component\Messenger\Stamp\DelayStamp;
use Symfony\Component\Messenger\Transport\Serialization\PhpSerializer;
use Symfony\Component\Messenger\Worker;

foreach (['Messenger', 'Messenger/Bridge/AmazonSqs', 'HttpClient', 'EventDispatcher'] as $component) {
    require_once "Symfony/Component/$component/autoload.php";
}

final class Mail
{
    public function __construct(public string $subject, public string $attachment = '')
    {
    }
}

$transport = (new AmazonSqsTransportFactory())->createTransport($argv[1], [], new PhpSerializer());
$transport->send(new Envelope(new Mail('delayed'), [new DelayStamp(1000)]));
$transport->send(new Envelope(new Mail('<é> & "text"')));
$transport->send(new Envelope(new Mail('large', str_repeat('x', 100000))));

$handler = fn (Mail $mail) => printf("%s %d\n", $mail->subject, strlen($mail->attachment));
$bus = new MessageBus([new HandleMessageMiddleware(new HandlersLocator([Mail::class => [$handler]]))]);
$events = new EventDispatcher();
$events->addSubscriber(new StopWorkerOnMessageLimitListener(3));
(new Worker(['mail' => $transport], $bus, $events))->run();
